package streamtest

import (
	"fmt"
	"reflect"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/topology"
)

// Input writes to a topic that the topology reads.
type Input[K, V any] struct {
	driver    *Driver
	topic     topology.Topic[K, V]
	partition int32 // partition of the next record without a key
	fixed     bool  // send all records to partition, regardless of key
}

// Input returns an Input for sending records to topic.
func (d *Driver) Input[K, V any](topic topology.Topic[K, V]) *Input[K, V] {
	d.t.Helper()
	d.check(topic.Name)
	return &Input[K, V]{driver: d, topic: topic.Using(d.registry)}
}

// Partition returns an input that writes all records to one partition of the topic, whatever their keys are. Use it to test
// partitions that are ahead of others, or idle.
func (in *Input[K, V]) Partition(n int32) *Input[K, V] {
	d := in.driver
	d.t.Helper()
	if count := len(d.cluster.Log[in.topic.Name]); n < 0 || int(n) >= count {
		d.t.Fatalf("streamtest: topic %q has no partition %d, because it has %d: set more with Partitions", in.topic.Name, n, count)
	}
	return &Input[K, V]{driver: d, topic: in.topic, partition: n, fixed: true}
}

func (d *Driver) check(topic string) {
	d.t.Helper()
	if _, ok := d.cluster.Log[topic]; !ok {
		d.t.Fatalf("streamtest: the topology neither reads nor writes topic %q", topic)
	}
}

// Send writes a record with the given timestamp and processes it. The key determines the partition, honoring
// topology.PartitionedBy. A nil key or value is sent as null. If the topic uses topology.AppendTime, as entity
// command topics do, [Driver.Now] replaces the timestamp.
func (in *Input[K, V]) Send(key K, value V, at time.Time, headers ...topology.Header) {
	in.driver.t.Helper()
	in.driver.must(in.TrySend(key, value, at, headers...))
}

// TrySend is like [Input.Send], but returns a processing error instead of failing the test. After an error, the
// topology is stopped. Call [Driver.Crash] to restart it from its last commit.
func (in *Input[K, V]) TrySend(key K, value V, at time.Time, headers ...topology.Header) error {
	in.driver.t.Helper()
	return in.send(plan.Record{
		Timestamp: at.UnixMilli(), Key: encode(in.driver, in.topic.Key, key), Value: encode(in.driver, in.topic.Value, value), Headers: headers,
	})
}

// SendNull sends a record with a null value, which deletes the key from a table.
func (in *Input[K, V]) SendNull(key K, at time.Time) {
	in.driver.t.Helper()
	in.driver.must(in.send(plan.Record{Timestamp: at.UnixMilli(), Key: encode(in.driver, in.topic.Key, key)}))
}

// SendRaw sends a key and value without encoding them, which lets you test malformed input. Like [Input.TrySend], it
// returns any processing error.
func (in *Input[K, V]) SendRaw(key, value []byte, at time.Time) error {
	in.driver.t.Helper()
	return in.send(plan.Record{Timestamp: at.UnixMilli(), Key: key, Value: value})
}

func (in *Input[K, V]) send(r plan.Record) error {
	d := in.driver
	to := client.Partition{Topic: in.topic.Name, Partition: in.partition}
	n := int32(len(d.cluster.Log[to.Topic]))
	switch {
	case in.fixed:
	case r.Key != nil:
		to.Partition = client.PartitionBy(d.partitionerOf(to.Topic), r.Key, n)
	default:
		in.partition = (in.partition + 1) % n
	}
	if d.plan.Declared[to.Topic].AppendTime {
		r.Timestamp = d.now.UnixMilli()
	}
	if d.sent[to.Topic] == nil {
		d.sent[to.Topic] = make([][]plan.Record, n)
	}
	d.sent[to.Topic][to.Partition] = append(d.sent[to.Topic][to.Partition], r)
	d.cluster.Append(to, r)
	return d.settle(false)
}

// partitionerOf returns the partitioner that the topology declares for a topic's producers.
func (d *Driver) partitionerOf(topic string) record.Partitioner {
	if source := d.plan.Input(topic); source != nil {
		return source.Partitioner
	}
	return record.KafkaHash
}

// Record is a decoded record read from an [Output].
type Record[K, V any] struct {
	Key   K
	Value V
	// NullKey and Null report whether the key and the value are null.
	NullKey, Null bool
	Time          time.Time
	Partition     int32
	Offset        int64
	Headers       []topology.Header
}

// String returns the record as "key: value @ time".
func (r Record[K, V]) String() string {
	k, v := fmt.Sprint(r.Key), fmt.Sprint(r.Value)
	if r.NullKey {
		k = "null"
	}
	if r.Null {
		v = "null"
	}
	return fmt.Sprintf("%s: %s @ %s", k, v, r.Time.Format(time.RFC3339Nano))
}

// Output reads a topic that the topology writes to.
type Output[K, V any] struct {
	driver *Driver
	topic  topology.Topic[K, V]
	next   []int // the next offset to read in each partition
}

// Output returns a reader for topic. Each new Output starts at the oldest record, so reuse one if you only want new
// records.
func (d *Driver) Output[K, V any](topic topology.Topic[K, V]) *Output[K, V] {
	d.t.Helper()
	d.check(topic.Name)
	return &Output[K, V]{driver: d, topic: topic.Using(d.registry), next: make([]int, len(d.cluster.Log[topic.Name]))}
}

// Read returns the records that were written since the last Read, partition by partition.
func (out *Output[K, V]) Read() []Record[K, V] {
	d := out.driver
	d.t.Helper()
	var list []Record[K, V]
	for p, records := range d.cluster.Log[out.topic.Name] {
		for ; out.next[p] < len(records); out.next[p]++ {
			list = append(list, out.decode(int32(p), &records[out.next[p]])...)
		}
	}
	return list
}

// ReadStrings is like [Output.Read], but formats each record with [Record.String].
func (out *Output[K, V]) ReadStrings() []string {
	out.driver.t.Helper()
	var list []string
	for _, r := range out.Read() {
		list = append(list, r.String())
	}
	return list
}

func (out *Output[K, V]) decode(partition int32, raw *plan.Record) []Record[K, V] {
	d := out.driver
	d.t.Helper()
	r := Record[K, V]{
		NullKey: raw.Key == nil, Null: raw.Value == nil, Time: time.UnixMilli(raw.Timestamp).UTC(),
		Partition: partition, Offset: raw.Offset, Headers: plan.WithoutHandover(raw.Headers),
	}
	decoded, err := out.topic.DecodeAll(raw.Key, raw.Value, r.Time, raw.Headers)
	if err != nil {
		d.t.Fatalf("streamtest: %s-%d@%d: %v", out.topic.Name, partition, raw.Offset, err)
	}
	var records []Record[K, V]
	for _, one := range decoded {
		r.Key = one.Key
		r.Value = one.Value
		records = append(records, r)
	}
	return records
}

// encode serializes a key or value. It returns nil, meaning null, if v is nil.
func encode[T any](d *Driver, s topology.Serde[T], v T) []byte {
	d.t.Helper()
	if r := reflect.ValueOf(&v).Elem(); reflection.HoldsNull(r.Kind()) && r.IsNil() {
		return nil
	}
	encoded, err := s.Append([]byte{}, v)
	if err != nil {
		d.t.Fatalf("streamtest: cannot encode %v: %v", v, err)
	}
	return encoded
}
