package keys

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
)

// TestKeyWatch follows topics over hours: one sample at a time, and one report.
func TestKeyWatch(t *testing.T) {
	var found []record.Partitioner
	watch := func() *Watch {
		found = nil
		return &Watch{topic: "orders", split: func(string) {}, found: func(_ string, by record.Partitioner) { found = append(found, by) }}
	}
	now := time.Unix(1e9, 0)
	key := 0
	records := func(by func(key []byte) int32, partition int32) (out []plan.Record) {
		for len(out) < 600 {
			k := fmt.Appendf(nil, "key-%d", key)
			key++
			if by(k) == partition {
				out = append(out, plan.Record{Key: k})
			}
		}
		return out
	}
	kafka := func(key []byte) int32 { return client.PartitionOf(key, 4) }
	sarama := func(key []byte) int32 { return client.PartitionBy(record.SaramaHash, key, 4) }
	own := func(key []byte) int32 { return int32(key[len(key)-1]) % 4 }

	w := watch()
	w.Sample(now, 3, 4, records(kafka, 3))
	w.Sample(now.Add(sampleInterval-1), 3, 4, records(sarama, 3)) // between two samples
	if len(found) != 0 {
		t.Errorf("found %q", found)
	}
	for i := range 3 { // a program with sarama has begun to write
		w.Sample(now.Add(sampleInterval*time.Duration(i+1)), 3, 4, records(sarama, 3))
	}
	if len(found) != 1 || found[0] != record.SaramaHash {
		t.Errorf("found %q", found)
	}

	w = watch()
	for i := range 3 {
		w.Sample(now.Add(sampleInterval*time.Duration(i)), 3, 4, records(own, 3))
	}
	if len(found) != 1 || found[0] != record.OtherHash {
		t.Errorf("found %q", found)
	}

	w = watch()
	w.Sample(now, 3, 4, records(own, 3)[:3]) // a small table, or records that someone wrote by hand
	w.Sample(now, 3, 4, records(kafka, 3))
	if !slices.Equal(found, []record.Partitioner{record.OtherHash, record.KafkaHash}) {
		t.Errorf("found %q", found)
	}
}
