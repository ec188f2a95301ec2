package peers

import (
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/leatlog/leat/benchmarks/nexmark"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Generating Nexmark's events takes about as long as processing them. So we encode one round, and a backlog repeats that round with
// later timestamps. The pause between two rounds is longer than any window, so each round has the same results at later times.
const (
	// roundBatches is the number of batches per round. At the default batch size, that is 600,000 events, or one minute
	// of event time.
	roundBatches = 1200
	// roundPeriod is the time in milliseconds from one round's start to the next. It is a multiple of all window sizes.
	roundPeriod = 120_000
	// roundStart is the first generated event's time, and a multiple of roundPeriod.
	roundStart = 1_800_000_000_000
)

// nexmarkRound is the input and the expected output of one Nexmark query.
type nexmarkRound struct {
	blocks  []*block
	results []nexmark.Result
	// closing is a block that closes all windows by advancing event time in every partition. Its events have negative
	// IDs, so that the checker can ignore their results.
	closing *block
}

func isNexmark(job string) bool {
	_, ok := nexmark.Queries[job]
	return ok
}

func newNexmarkDataset(query nexmark.Query, batchRecords int) *dataset {
	var events []nexmark.Event
	source := nexmark.NewGenerator(1, roundStart)
	for range roundBatches * batchRecords {
		e := source.Next()
		if topic, _, _ := e.Record(); slices.Contains(query.Topics, topic) {
			events = append(events, e)
		}
	}
	round := &nexmarkRound{results: query.Expected(events), closing: nexmarkBlock(query.Topics, closingEvents())}
	d := &dataset{round: round, records: len(events)}
	for chunk := range slices.Chunk(events, partitions*batchRecords) {
		b := nexmarkBlock(query.Topics, chunk)
		round.blocks = append(round.blocks, b)
		for batch := range b.all {
			d.bytes += len(batch)
		}
	}
	return d
}

// closingEvents returns enough events to reach every partition of every topic.
func closingEvents() (events []nexmark.Event) {
	reached := map[int32]bool{}
	for id := int64(-1); len(reached) < partitions; id-- {
		reached[client.PartitionOf(nexmarkKey(id), partitions)] = true
		events = append(events,
			nexmark.Event{Person: &nexmark.Person{ID: id, Time: roundStart}},
			nexmark.Event{Auction: &nexmark.Auction{ID: id, Seller: id, Time: roundStart}},
			nexmark.Event{Bid: &nexmark.Bid{Auction: id, Bidder: id, Time: roundStart}})
	}
	return events
}

func nexmarkKey(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

// nexmarkBlock encodes the events that belong to these topics.
func nexmarkBlock(topics []string, events []nexmark.Event) *block {
	b := &block{batches: make([][partitions][]byte, len(topics))}
	for i, name := range topics {
		builders := map[int32]*record.Builder{}
		for _, e := range events {
			topic, id, value := e.Record()
			if topic != name {
				continue
			}
			key := nexmarkKey(id)
			p := client.PartitionOf(key, partitions)
			if builders[p] == nil {
				builders[p] = record.NewBuilder(record.CodecLZ4)
			}
			builders[p].Append(e.Time()-roundStart, key, toJSON(value), nil)
		}
		for p, builder := range builders {
			b.batches[i][p] = builder.Build(nil)
		}
	}
	return b
}

// nextRounds returns n rounds and the block that closes their windows, and tells the checker about their results.
func (j *job) nextRounds(n int) (inputs []input) {
	round := j.data.round
	j.now -= j.now % roundPeriod
	for range n {
		for _, b := range round.blocks {
			inputs = append(inputs, input{b, j.now})
		}
		for _, r := range round.results {
			if r.Start != 0 {
				r.Start += j.now - roundStart
			}
			if r.End != 0 {
				r.End += j.now - roundStart
			}
			j.check.expected += hashOf(r)
		}
		j.now += roundPeriod
	}
	closing := input{round.closing, j.now}
	inputs = append(inputs, closing, closing) // the second block confirms the step in time
	j.now += roundPeriod
	return inputs
}

// nexmarkChecksum returns what an output record adds to the checksum.
func nexmarkChecksum(value []byte) uint64 {
	var r nexmark.Result
	if err := json.Unmarshal(value, &r); err != nil {
		return hash(value) // matches no expected result
	}
	if r.Auction < 0 || r.Person < 0 {
		return 0
	}
	return hashOf(r)
}
