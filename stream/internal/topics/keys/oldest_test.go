package keys

import (
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// oldestOf returns the sample of a topic with n partitions. place gets the number of each key, too.
func oldestOf(keys [][]byte, n int32, place func(i int, key []byte) int32) *Oldest {
	o := NewOldest(n)
	complete := make([]bool, n)
	for i, key := range keys {
		if p := place(i, key); !complete[p] {
			complete[p] = o.Add(key, p)
		}
	}
	return o
}

func TestAddedPartitionsAreNoticed(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	// Each topic gets 200 keys with each of these numbers of partitions. The last one is the present number.
	for _, counts := range [][]int32{{1, 2}, {1, 12}, {2, 3}, {2, 6}, {4, 8}, {11, 12}, {1, 2, 6}, {3, 6, 24}, {16, 32}} {
		for kind := range keyKinds {
			n, keys := counts[len(counts)-1], population(r, kind, 200*len(counts))
			place := func(i int, key []byte) int32 { return client.PartitionOf(key, counts[i/200]) }
			if !oldestOf(keys, n, place).IsResized() {
				t.Errorf("%s in %v partitions: not noticed", kind, counts)
			}
			if early := oldestOf(keys[:200], n, place); !early.MayBeResized() || early.IsResized() != (counts[0] > 1) {
				t.Errorf("%s in %v partitions, before new records: possible %v, certain %v", kind, counts, early.MayBeResized(), early.IsResized())
			}
		}
	}
}

func TestOtherPartitionersAreNoAddedPartitions(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	for name, place := range map[string]func(i int, key []byte, n int32) int32{
		"kafka":           func(_ int, key []byte, n int32) int32 { return client.PartitionOf(key, n) },
		"sarama and goka": func(_ int, key []byte, n int32) int32 { return client.PartitionBy(record.SaramaHash, key, n) },
		"librdkafka":      func(_ int, key []byte, n int32) int32 { return client.PartitionBy(record.LibrdkafkaHash, key, n) },
		"round robin":     func(i int, _ []byte, n int32) int32 { return int32(i) % n },
		"first partition": func(int, []byte, int32) int32 { return 0 },
		"first two":       func(i int, _ []byte, _ int32) int32 { return int32(i % 2) },
		"kafka, and a few explicit partitions": func(i int, key []byte, n int32) int32 {
			if i%100 == 99 {
				return int32(i/100) % n
			}
			return client.PartitionOf(key, n)
		},
	} {
		for _, kind := range []string{"numbered", "integers", "addresses", "barcodes"} {
			for range slow.Size(10, 50) {
				n := 2 + r.Int32N(30)
				count := 1 + r.IntN(700)
				if oldestOf(population(r, kind, count), n, func(i int, key []byte) int32 { return place(i, key, n) }).IsResized() {
					t.Errorf("%s: a false alarm for %d keys of kind %s in %d partitions", name, count, kind, n)
				}
			}
		}
	}
}
