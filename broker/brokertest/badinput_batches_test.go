package brokertest_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
)

func init() {
	badInputClass("corrupt batches", sendCorrupt)
	badInputClass("decompression bombs", sendBombs)
	badInputClass("bombs on many connections", sendBombsAtOnce)
	badInputClass("bombs of many batches", sendWideBombs)
	badInputClass("small bombs", sendSmallBombs)
}

// withRecords returns a batch with a valid checksum, the header of b, and other contents.
func withRecords(b record.Batch, codec record.Codec, count int, records []byte) record.Batch {
	b = slices.Concat(b[:record.HeaderSize], records)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-record.LengthPrefix))
	b[22] = byte(codec)
	binary.BigEndian.PutUint32(b[23:], uint32(count-1))
	binary.BigEndian.PutUint32(b[57:], uint32(count))
	b.SetCRC()
	return b
}

// strictTopic is the configuration of the topic for contentLies.
var strictTopic = map[string]*string{"cleanup.policy": new("compact"), "message.timestamp.before.max.ms": new("3600000")}

// contentLies have a valid header. The answers of Kafka are those of version 4.4.
func contentLies() (all []lie) {
	now := time.Now().UnixMilli()
	day := int64(86_400_000)
	key := []byte("k")
	two := func(delta int32, timestamp int64, second []byte) record.Batch {
		b := record.NewBuilder(record.CodecNone)
		b.Append(now, key, key, nil)
		b.AppendAt(delta, timestamp, second, key, []record.Header{{Key: "h"}})
		return b.Build(nil)
	}
	good := two(1, now, key)
	changed := func(at int, to byte) []byte {
		records := slices.Clone(good.Records())
		records[(at+len(records))%len(records)] = to
		return records
	}
	for codec := record.CodecNone; codec <= record.CodecZstd; codec++ {
		add := func(name string, count int, records []byte, code, kafka int16) record.Batch {
			packed, _ := record.Compress(nil, codec, records)
			b := withRecords(good, codec, count, packed)
			all = append(all, lie{fmt.Sprint(name, ", ", codec), b, code, kafka})
			return b
		}
		add("too few records", 3, good.Records(), invalid, 0)
		add("too many records", 1, good.Records(), invalid, 0)
		add("key beyond its record", 2, changed(4, 60), invalid, 0)
		add("negative number of headers", 2, changed(8, 1), invalid, 0)
		add("header without a key", 2, changed(-3, 1), invalid, 0)
		gap := unknownError
		if codec == record.CodecNone {
			gap = accepts
		}
		add("gap between offsets", 2, two(5, now, key).Records(), invalid, gap)
		add("no key", 2, two(1, now, nil).Records(), invalid, 0)
		add("hidden old timestamp", 2, two(1, now-day, key).Records(), kerr.InvalidTimestamp.Code, 0)
		add("hidden future timestamp", 2, two(1, now+day, key).Records(), kerr.InvalidTimestamp.Code, 0)
		add("wrong largest timestamp and checksum", 2, two(1, now+1, key).Records(), corrupt, 0)[17]++
		if codec != record.CodecNone {
			all = append(all, lie{fmt.Sprint("not compressed, ", codec), withRecords(good, codec, 2, good.Records()), invalid, unknownError})
		}
	}
	return all
}

// produce returns the error code for a batch.
func (c *wireConn) produce(topic string, batch []byte) int16 {
	response, err := c.request(produceOf(topic, batch), 9)
	if err != nil {
		return noAnswer
	}
	return response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
}

// TestBatchContentsAsKafka runs on Leat, or on an Apache Kafka at LEAT_TEST_ORACLE=HOST:PORT.
func TestBatchContentsAsKafka(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "the test does not look for the leader")
	address, oracle := os.LookupEnv("LEAT_TEST_ORACLE")
	if !oracle {
		address = brokertest.Start(t).Addr()
	}
	now := time.Now().UnixMilli()
	topic := fmt.Sprint("contents-", now)
	cluster := admin(t, address)
	if _, err := cluster.CreateTopic(t.Context(), 1, 1, strictTopic, topic); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := &wireConn{conn, t}

	builder := record.NewBuilder(record.CodecNone)
	builder.Append(now, []byte("k"), nil, nil)
	careless := record.Batch(builder.Build(nil))
	careless.SetCreateTime(record.NoTimestamp)
	await.True(t, "a batch without its largest timestamp is accepted", func() bool { return c.produce(topic, careless) == 0 })
	if found, err := cluster.ListOffsetsAfterMilli(t.Context(), now, topic); err != nil || found[topic][0].Timestamp != now {
		t.Errorf("the largest timestamp was not corrected: %+v, %v", found, err)
	}
	for _, l := range contentLies() {
		want := l.code
		if oracle && l.kafka != 0 {
			want = l.kafka
		}
		if got := cmp.Or(c.produce(topic, l.batch), accepts); got != want {
			t.Errorf("%s: error %d, want %d", l.name, got, want)
		}
	}
}

func sendCorrupt(a *attack) {
	a.start(nil)
	a.createTopic("strict", 1, strictTopic)
	a.floodWith("strict", sized(2, 8), contentLies())
}

// floodWith measures while several connections send batches that the broker must refuse.
func (a *attack) floodWith(topic string, connections int, batches []lie) {
	a.measure(func() {
		a.flood(connections, func(int) {
			c := a.dial()
			defer c.Close()
			for _, l := range batches {
				if code := c.produce(topic, l.batch); code != l.code {
					a.t.Errorf("%s: error %d, want %d", l.name, code, l.code)
				}
			}
		})
	})
}

// sendBombs sends batches that grow as much as each codec allows within max.message.bytes.
func sendBombs(a *attack) {
	a.start(nil)
	a.allow(unpackBudget)
	header := record.NewBuilder(record.CodecNone).Build(nil)
	zeros := make([]byte, sized(65, 200)<<20)
	var bombs []lie
	for codec, size := range map[record.Codec]int{record.CodecGzip: len(zeros), record.CodecLZ4: len(zeros), record.CodecSnappy: 65 << 20} {
		packed, err := record.Compress(nil, codec, zeros[:size])
		a.must(err)
		bombs = append(bombs, lie{name: codec.String(), batch: withRecords(header, codec, 1, packed), code: kerr.MessageTooLarge.Code})
	}
	a.floodWith("bystander", sized(1, 4), append(bombs, a.zstdBomb(zeros)))
}

// zstdBomb returns a batch that does not tell its decompressed size.
func (a *attack) zstdBomb(records []byte) lie {
	var stream bytes.Buffer
	w, err := zstd.NewWriter(&stream, zstd.WithEncoderLevel(zstd.SpeedFastest))
	a.must(err)
	_, err = w.Write(records)
	a.must(errors.Join(err, w.Close()))
	header := record.NewBuilder(record.CodecNone).Build(nil)
	return lie{name: "zstd", batch: withRecords(header, record.CodecZstd, 1, stream.Bytes()), code: kerr.MessageTooLarge.Code}
}

// sendBombsAtOnce sends one bomb on each of many connections. Every other one has acks=0.
func sendBombsAtOnce(a *attack) {
	a.start(nil)
	a.allow(unpackBudget)
	bomb := produceOf("bystander", a.zstdBomb(make([]byte, 65<<20)).batch).(*kmsg.ProduceRequest)
	bomb.Version = 9
	unanswered := *bomb
	unanswered.Acks = 0
	requests := [][]byte{encode(bomb), encode(&unanswered)}
	a.measure(func() {
		conns := make([]*wireConn, sized(6, 300))
		for n := range conns {
			conns[n] = a.dial()
			time.Sleep(sized(0, time.Millisecond)) // only a quota limits the rate of connections
		}
		var refused atomic.Int32
		for n, c := range conns {
			_, err := c.Write(requests[n%2])
			a.must(err)
			go func() { // ends with the connection
				r, err := c.answer(bomb)
				if err == nil && r.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == kerr.MessageTooLarge.Code {
					refused.Add(1)
				}
			}()
		}
		await.True(a.t, "the broker refuses three bombs", func() bool { return refused.Load() >= 3 })
	})
}

// smallBomb returns a valid batch of about 200 bytes that grows to 1 MiB.
func smallBomb() []byte {
	builder := record.NewBuilder(record.CodecZstd)
	builder.Append(time.Now().UnixMilli(), nil, make([]byte, 1<<20), nil)
	return builder.Build(nil)
}

// sendSmallBombs sends such batches on many connections. The broker must accept all of them.
func sendSmallBombs(a *attack) {
	a.start(nil)
	a.createTopic("small", 1, nil)
	bomb := smallBomb()
	conns := make([]*wireConn, sized(20, 100))
	for n := range conns {
		conns[n] = a.dial()
	}
	a.measure(func() {
		a.flood(len(conns), func(n int) {
			if code := conns[n].produce("small", bomb); code != 0 {
				a.t.Errorf("error %d", code)
			}
		})
	})
}

// sendWideBombs sends requests that each contain many small bombs, on many connections at once.
func sendWideBombs(a *attack) {
	a.start(nil)
	a.createTopic("wide", 1, nil)
	bomb := produceOf("wide", smallBomb()).(*kmsg.ProduceRequest)
	bomb.Version = 9
	bomb.Topics[0].Partitions = slices.Repeat(bomb.Topics[0].Partitions, 40)
	a.measure(func() {
		answers := make(chan error, 100)
		for range sized(4, cap(answers)) {
			c := a.dial()
			_, err := c.Write(encode(bomb))
			a.must(err)
			go func() { // ends with the connection
				_, err := c.answer(bomb)
				answers <- err
			}()
		}
		for range 3 {
			a.must(<-answers)
		}
	})
}

// Valid batches that wait for a large buffer must all get one.
func TestLargeBatchesOfOneClient(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	createTopic(t, b, "large", 1, nil)
	var producers sync.WaitGroup
	for range 8 {
		c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.MetadataMinAge(10*time.Millisecond),
			kgo.ProducerBatchMaxBytes(4<<20), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		producers.Go(func() {
			for range 3 {
				if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "large", Value: make([]byte, 3<<20)}).FirstErr(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	producers.Wait()
	if end := endOffset(t, b, "large", 0); end != 24 {
		t.Errorf("%d records were written, want 24", end)
	}
}
