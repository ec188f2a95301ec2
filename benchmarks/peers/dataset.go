package peers

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// partitions is the number of partitions of all topics of the stream jobs.
const partitions = 4

// block is one encoded batch for each partition.
type block struct {
	batches [partitions][]byte
	// checksum is what the block adds to the checksum of the job's output (see [job.check]).
	checksum uint64
}

func (b block) records() int { return partitions * int(record.Batch(b.batches[0]).Count()) }

// dataset is the input of a job: lines of a web server's log, with users as keys. It is the same in every run.
type dataset struct {
	job          string
	batchRecords int
	users        [partitions][]int32 // in random order
	lines        [][]byte
	// allKeys has one record for each key, and randomKeys has records with uniformly random keys.
	allKeys, randomKeys func() []block
}

func newDataset(job string, keys, batchRecords, randomRecords int) *dataset {
	d := &dataset{job: job, batchRecords: batchRecords}
	random := rand.New(rand.NewPCG(1, 1))
	each := max(1, keys/partitions)
	var key []byte
	for user, missing := int32(0), each*partitions; missing > 0; user++ {
		key = appendKey(key[:0], user)
		if p := client.PartitionOf(key, partitions); len(d.users[p]) < each {
			d.users[p] = append(d.users[p], user)
			missing--
		}
	}
	for _, users := range d.users {
		random.Shuffle(each, func(i, j int) { users[i], users[j] = users[j], users[i] })
	}
	for i := range 1 << 15 {
		d.lines = append(d.lines, fmt.Appendf(nil, "%s /shop/items/%05d?session=%08x HTTP/1.1 200 %04d Mozilla/5.0 (X11; Linux x86_64)",
			[]string{"GET", "GET", "GET", "PUT"}[i%4], random.IntN(100_000), random.Uint32(), random.IntN(10_000)))
	}
	line := func([]byte) []byte { return d.lines[random.IntN(len(d.lines))] }
	d.allKeys = sync.OnceValue(func() []block { return d.table(line) })
	d.randomKeys = sync.OnceValue(func() []block {
		return d.encode(randomRecords/partitions, func(int) int { return random.IntN(each) }, line)
	})
	return d
}

func appendKey(dst []byte, user int32) []byte {
	dst = append(dst, "user-00000000"...)
	for i := len(dst) - 1; user > 0; i, user = i-1, user/10 {
		dst[i] += byte(user % 10)
	}
	return dst
}

// userRow returns the value of a key in the table of the join.
func userRow(key []byte) []byte { return append([]byte(" name="), key...) }

// table returns one record for each key.
func (d *dataset) table(value func(key []byte) []byte) []block {
	return d.encode(len(d.users[0]), func(i int) int { return i }, value)
}

// encode returns n records for each partition. user chooses the key of record i among those of the partition.
func (d *dataset) encode(n int, user func(i int) int, value func(key []byte) []byte) (blocks []block) {
	builder := record.NewBuilder(record.CodecLZ4)
	var key, batch []byte
	for from := 0; from < n; from += d.batchRecords {
		var b block
		for p, users := range d.users {
			builder.Reset()
			for i := from; i < min(n, from+d.batchRecords); i++ {
				key = appendKey(key[:0], users[user(i)])
				v := value(key)
				builder.Append(0, key, v, nil)
				b.checksum += d.checksum(key, v)
			}
			batch = builder.Build(batch[:0])
			b.batches[p] = bytes.Clone(batch)
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// checksum returns what an input record adds to the checksum of the output.
func (d *dataset) checksum(key, value []byte) uint64 {
	switch d.job {
	case filterJob:
		if path, ok := bytes.CutPrefix(value, []byte("GET ")); ok {
			return hash(key) * hash(path)
		}
		return 0
	case joinJob:
		return hash(key) * hash(append(bytes.Clone(value), userRow(key)...))
	}
	return hash(key)
}

var seed = maphash.MakeSeed()

// hash is odd, so that products of hashes lose no bits.
func hash(b []byte) uint64 { return maphash.Bytes(seed, b) | 1 }

// windowHash is a hash of the one-minute window of a timestamp.
func windowHash(timestamp int64) uint64 { return maphash.Comparable(seed, timestamp/60_000) | 1 }
