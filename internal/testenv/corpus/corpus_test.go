package corpus_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// log is one file of the corpus.
type log struct {
	name    string
	data    []byte
	batches []record.Batch
	records []record.Record // the committed ones, as the Java consumer has read them
}

// logs returns the corpus. The tests share it and must not change it.
func logs(t testing.TB) []log {
	t.Helper()
	all, err := load()
	must(t, err)
	return all
}

// load decodes the logs with franz-go, and compares the result with that of the Java consumer.
var load = sync.OnceValues(func() (all []log, err error) {
	expected, err := os.ReadFile("testdata/expected.txt")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(expected)) {
		name, want, _ := strings.Cut(strings.TrimSpace(line), " ")
		l := log{name: name}
		l.data, err = os.ReadFile(filepath.Join("testdata", name+".batches"))
		if err != nil {
			return nil, err
		}
		for rest := l.data; len(rest) > 0; {
			var b record.Batch
			if b, rest, err = record.Parse(rest); err != nil {
				return nil, err
			}
			l.batches = append(l.batches, b)
		}
		l.records = committed(l.data)
		if digest(l.records) != want {
			return nil, fmt.Errorf("%s: franz-go reads %s, but the Java consumer has read %s", name, digest(l.records), want)
		}
		all = append(all, l)
	}
	return all, nil
})

// decode returns all records of a log as franz-go reads them, also markers and aborted records.
func decode(data []byte) []*kgo.Record {
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true},
		&kmsg.FetchResponseTopicPartition{RecordBatches: data}, kgo.DefaultDecompressor(), nil)
	return fetched.Records
}

// committed returns the records of a log without those of aborted transactions. No two transactions in it overlap.
func committed(data []byte) (records []record.Record) {
	decided := 0
	for _, r := range decode(data) {
		if !r.Attrs.IsControl() {
			out := record.Record{Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				out.Headers = append(out.Headers, record.Header(h))
			}
			records = append(records, out)
		} else if aborted := r.Key[3] == 0; aborted {
			records = records[:decided]
		}
		if r.Attrs.IsControl() || !r.Attrs.IsTransactional() {
			decided = len(records)
		}
	}
	return records
}

// digest returns the number of records and their hash, as testdata/producers/Corpus.java does.
func digest(records []record.Record) string {
	hash := sha256.New()
	add := func(field []byte) {
		length := len(field)
		if field == nil {
			length = -1
		}
		hash.Write(binary.BigEndian.AppendUint32(nil, uint32(length)))
		hash.Write(field)
	}
	for _, r := range records {
		hash.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.Offset)), uint64(r.Timestamp)))
		add(r.Key)
		add(r.Value)
		for _, h := range r.Headers {
			add([]byte(h.Key))
			add(h.Value)
		}
	}
	return fmt.Sprintf("%d %x", len(records), hash.Sum(nil))
}

// cluster is a broker whose topics have one partition for each log.
type cluster struct {
	*brokertest.Broker
	t      *testing.T
	dir    string
	logs   []log
	client *client.Client
}

// serve starts a broker with topics that contain the corpus. It copies the files, because no producer can write a compacted batch.
func serve(t *testing.T, topics ...client.NewTopic) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir(), logs: logs(t)}
	c.Broker = brokertest.Start(t, brokertest.Dir(c.dir), brokertest.Set("log.retention.ms", "-1"), brokertest.Set("log.cleaner.backoff.ms", "50"))
	var err error
	c.client, err = client.New(client.Config{Bootstrap: []string{c.Addr()}})
	must(t, err)
	t.Cleanup(c.client.Close)
	for _, topic := range topics {
		topic.Partitions = int32(len(c.logs))
		topic.Replication = 1
		must(t, c.client.CreateTopics(t.Context(), topic))
		_, err := c.client.ListOffsets(t.Context(), c.partitions(topic.Name), client.LatestOffset, false) // waits for the directories
		must(t, err)
	}
	c.Stop()
	for _, topic := range topics {
		for p, l := range c.logs {
			must(t, os.WriteFile(c.segment(topic.Name, p), l.withForeignProducers(), 0o600))
		}
	}
	c.Restart()
	return c
}

// withForeignProducers returns the data with producer ids that a new broker does not give to its own clients.
func (l log) withForeignProducers() (data []byte) {
	const producerIDAt = 43
	for _, b := range l.batches {
		b = bytes.Clone(b)
		if b.ProducerID() >= 0 {
			binary.BigEndian.PutUint64(b[producerIDAt:], uint64(b.ProducerID()+1<<20))
			b.SetCRC()
		}
		data = append(data, b...)
	}
	return data
}

// compacted describes a topic that may have gaps in its offsets. Settings are pairs of name and value.
func compacted(name string, settings ...string) client.NewTopic {
	topic := client.NewTopic{Name: name, Config: map[string]string{"cleanup.policy": "compact"}}
	for i := 0; i < len(settings); i += 2 {
		topic.Config[settings[i]] = settings[i+1]
	}
	return topic
}

func (c *cluster) segment(topic string, partition int) string {
	return filepath.Join(c.dir, fmt.Sprint(topic, "-", partition), "00000000000000000000.log")
}

func (c *cluster) partitions(topic string) (list []client.Partition) {
	for p := range c.logs {
		list = append(list, client.Partition{Topic: topic, Partition: int32(p)})
	}
	return list
}

// The other tests prove little if the clients have not written what they were asked for.
func TestCorpusHasEveryKindOfBatch(t *testing.T) {
	for _, l := range logs(t) {
		has := map[string]bool{}
		for _, b := range l.batches {
			plain, err := record.Decompress(nil, b.Codec(), b.Records(), record.MaxRecordsBytes)
			must(t, err)
			for kind, is := range map[string]bool{
				b.Codec().String(): true, "one record": b.Count() == 1, "1 MB": len(plain) > 1<<20, "ratio 1,000": len(plain) > 1000*len(b.Records()),
				"ratio 1": len(plain) > 1000 && len(b.Records()) > len(plain)*9/10, "marker": b.IsControl(), "empty": b.Count() == 0,
				"gap": b.Count() > 0 && b.Count() <= b.LastOffsetDelta(), "delete horizon": b.HasDeleteHorizon(),
				"xerial": bytes.HasPrefix(b.Records(), []byte("\x82SNAPPY")), "zstd without a size": b.Codec() == record.CodecZstd && b.Records()[4]&0xe0 == 0,
			} {
				has[kind] = has[kind] || is
			}
		}
		want := append([]string{"none", "gzip", "snappy", "lz4", "zstd", "one record", "1 MB", "ratio 1", "ratio 1,000"}, map[string][]string{
			"java": {"marker", "xerial", "zstd without a size"}, "librdkafka": {"marker", "zstd without a size"}, "sarama": {"marker"}, "franz-go": {"marker"},
			"compacted": {"marker", "empty", "gap", "delete horizon"},
		}[l.name]...)
		for _, kind := range want {
			if !has[kind] {
				t.Errorf("%s has no batch of the kind %q", l.name, kind)
			}
		}
	}
}

// The broker accepts each batch of a producer, and can convert it to the codec of a topic.
func TestValidationAndRecompression(t *testing.T) {
	for _, l := range logs(t) {
		var converted []byte
		for i, b := range l.batches {
			if l.name != "compacted" && !b.IsControl() {
				records, err := b.Unpack(nil, 2<<20)
				must(t, err)
				_, err = b.CheckRecords(records)
				must(t, err)
				must(t, b.ValidateProduced())
			}
			var err error
			converted, err = b.Recompress(converted, record.Codec(i%5), 2<<20, new([]byte))
			must(t, err)
		}
		if got := committed(converted); digest(got) != digest(l.records) {
			t.Errorf("%s: %d of %d records, or other ones", l.name, len(got), len(l.records))
		}
	}
}
