package keys

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"math/rand/v2"
	"testing"

	"github.com/IBM/sarama"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// partitioner places a key of a topic with n partitions.
type partitioner func(key []byte, n int32) int32

func ofSarama(t testing.TB, make sarama.PartitionerConstructor) partitioner {
	p := make("orders")
	return func(key []byte, n int32) int32 {
		partition, err := p.Partition(&sarama.ProducerMessage{Key: sarama.ByteEncoder(key)}, n)
		if err != nil {
			t.Fatal(err)
		}
		return partition
	}
}

// keyKinds are populations of keys that occur, some with little variety in their last bits.
var keyKinds = map[string]func(r *rand.Rand, i int) []byte{
	"numbered":  func(_ *rand.Rand, i int) []byte { return fmt.Appendf(nil, "c%d", i) },
	"digits":    func(_ *rand.Rand, i int) []byte { return fmt.Appendf(nil, "%08d", i) },
	"integers":  func(_ *rand.Rand, i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) },
	"even":      func(_ *rand.Rand, i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(2*i)) },
	"random":    func(r *rand.Rand, _ int) []byte { return binary.LittleEndian.AppendUint64(nil, r.Uint64()) },
	"addresses": func(r *rand.Rand, i int) []byte { return fmt.Appendf(nil, "user.%x@example.org", r.Uint32()+uint32(i)) },
	"barcodes":  func(r *rand.Rand, _ int) []byte { return barcode(r) },
}

// barcode returns an EAN-13 code. Its digit sum is always even, so the FNV hashes of all barcodes have the same
// parity.
func barcode(r *rand.Rand) []byte {
	b := make([]byte, 13)
	sum := 0
	for i := range 12 {
		digit := r.IntN(10)
		b[i] = byte('0' + digit)
		sum += digit * (1 + i%2*2)
	}
	b[12] = byte('0' + (10-sum%10)%10)
	return b
}

// sampleOf looks at keys of some of a topic's partitions, those of one process.
func sampleOf(keys [][]byte, place partitioner, n int32, reads func(partition int32) bool) record.Partitioner {
	var s Sample
	for _, key := range keys {
		if p := place(key, n); reads(p) && s.Add(key, p, n) {
			break
		}
	}
	return s.Partitioner()
}

func all(int32) bool { return true }

func population(r *rand.Rand, kind string, count int) [][]byte {
	keys := make([][]byte, count)
	for i := range keys {
		keys[i] = keyKinds[kind](r, i)
	}
	return keys
}

// A hundred keys tell the partitioners apart, as sarama itself computes them.
func TestPartitionersAreRecognized(t *testing.T) {
	for _, test := range []struct {
		name  string
		place partitioner
		want  record.Partitioner
	}{
		{"sarama", ofSarama(t, sarama.NewHashPartitioner), record.SaramaHash},
		{"sarama's reference", ofSarama(t, sarama.NewReferenceHashPartitioner), record.SaramaHash},
		{"goka", ofSarama(t, sarama.NewCustomHashPartitioner(fnv.New32a)), record.SaramaHash},
		{"librdkafka", ofSarama(t, sarama.NewConsistentCRCHashPartitioner), record.LibrdkafkaHash},
		{"kafka", ofSarama(t, sarama.NewMurmur2Partitioner), record.KafkaHash},
		{"ours", client.PartitionOf, record.KafkaHash},
	} {
		for _, n := range []int32{2, 3, 4, 5, 8, 12, 64, 1000} {
			for range 20 {
				keys := population(rand.New(rand.NewPCG(uint64(n), rand.Uint64())), "addresses", 130)
				if got := sampleOf(keys, test.place, n, all); got != test.want {
					t.Errorf("%s, %d partitions: got %q, want %q", test.name, n, got, test.want)
				}
			}
		}
	}
}

// A producer with a different hash function has started writing to the topic, so half of the keys are misplaced.
func TestMixedProducersAreRecognized(t *testing.T) {
	for _, n := range []int32{2, 6, 16} {
		keys := population(rand.New(rand.NewPCG(1, 2)), "random", 400)
		mixed := func(key []byte, n int32) int32 {
			if key[0]%2 == 0 {
				return client.PartitionOf(key, n)
			}
			return client.PartitionBy(record.SaramaHash, key, n)
		}
		if got := sampleOf(keys, mixed, n, all); got != record.SaramaHash {
			t.Errorf("%d partitions: got %q", n, got)
		}
	}
}

// Topics written with Kafka's partitioner must never be reported, even if partitions were added several times, and
// however many partitions a process reads.
func TestNoFalseAlarmAfterMorePartitions(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range slow.Size(20, 300) {
		n := 2 + r.Int32N(30)
		counts := []int32{n, 1 + r.Int32N(n), 1 + r.Int32N(n)}
		era := 0
		grown := func(key []byte, _ int32) int32 { era++; return client.PartitionOf(key, counts[era*3/2000%3]) }
		only := r.Int32N(n)
		reads := func(p int32) bool { return p == only || only%2 == 0 }
		for kind := range keyKinds {
			era = 0
			if got := sampleOf(population(r, kind, 1990), grown, n, reads); got != record.KafkaHash {
				t.Fatalf("%s in %d partitions, before in %v: got %q", kind, n, counts[1:], got)
			}
		}
	}
}

// A custom partitioner must not be mistaken for a known one.
func TestOwnPartitionersGetNoName(t *testing.T) {
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	own := map[string]partitioner{
		"CRC-32C": func(key []byte, n int32) int32 { return int32(crc32.Checksum(key, castagnoli) % uint32(n)) },
		"FNV-1":   func(key []byte, n int32) int32 { h := fnv.New32(); h.Write(key); return int32(h.Sum32() % uint32(n)) },
		"Java's String.hashCode": func(key []byte, n int32) int32 {
			h := int32(0)
			for _, c := range key {
				h = 31*h + int32(c)
			}
			return (h & 0x7fffffff) % n
		},
		"sum of bytes": func(key []byte, n int32) int32 {
			sum := int32(0)
			for _, c := range key {
				sum += int32(c)
			}
			return sum % n
		},
		"one partition": func(_ []byte, n int32) int32 { return n - 1 },
	}
	r := rand.New(rand.NewPCG(5, 6))
	topics := slow.Size(20, 100)
	for name, place := range own {
		found := 0
		for range topics {
			n := 3 + r.Int32N(30)
			got := sampleOf(population(r, "addresses", 2000), place, n, all)
			if got != record.KafkaHash && got != record.OtherHash {
				t.Errorf("%s, %d partitions: got %q", name, n, got)
			}
			if got == record.OtherHash {
				found++
			}
		}
		if found < topics*95/100 {
			t.Errorf("%s: found in %d of %d topics", name, found, topics)
		}
	}
}

// A few keys show that the partitioner isn't Kafka's. But they don't name it, however often they come again.
func TestFewKeysNameNoPartitioner(t *testing.T) {
	var s Sample
	key := []byte("k")
	for range 1000 {
		for i := range 12 {
			k := append(key, byte('a'+i))
			s.Add(k, client.PartitionBy(record.SaramaHash, k, 2), 2)
			s.Add(nil, int32(i%2), 2)
			s.Add([]byte{}, int32(i%2), 2)
		}
	}
	if got := s.Partitioner(); got != record.OtherHash {
		t.Errorf("got %q", got)
	}
	if !s.Add(key, 0, 2) {
		t.Error("the sample does not end")
	}
	if s.Add(key, 0, 3) {
		t.Error("another number of partitions does not begin a new sample")
	}
}
