package peers

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"

	"github.com/leatlog/leat/benchmarks/nexmark"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	// partitions is the number of partitions of all topics of the stream jobs.
	partitions = 4
	// eventBlocks is the number of blocks after which the events repeat, with later timestamps. They span more time than
	// a session or the join window, so repetitions don't interact.
	eventBlocks = 200
	pages       = 10_000
)

// dataset is the input of a job. It is encoded once, and is the same for all systems and in every run.
type dataset struct {
	blocks []*block
	// round takes the place of blocks for Nexmark.
	round *nexmarkRound
	// records and bytes are the size of a block, or of the round.
	records, bytes int
}

// block is one encoded batch for each partition of each input topic. A partition without records has a nil batch.
// Timestamps are relative to a base time, which [input] assigns.
type block struct {
	batches [][partitions][]byte
	// checksum is what the block adds to the checksum of the job's output (see [checker]).
	checksum uint64
	// payments are the records of the block, for sessions only.
	payments []payment
	// eventBytes is the size of the block's JSON values.
	eventBytes int
}

// all yields the block's batches.
func (b *block) all(yield func(record.Batch) bool) {
	for _, topic := range b.batches {
		for _, batch := range topic {
			if batch != nil && !yield(batch) {
				return
			}
		}
	}
}

type payment struct {
	user   int32
	amount uint64
}

func newDataset(job string, batchRecords, keys int) *dataset {
	if query, ok := nexmark.Queries[job]; ok {
		return newNexmarkDataset(query, batchRecords)
	}
	g := &generator{job: job, batchRecords: batchRecords, profileBytes: 100}
	return g.dataset(keys)
}

// newProfiles returns the input of profilesJob, with values of a given size.
func newProfiles(batchRecords, keys, profileBytes int) *dataset {
	g := &generator{job: profilesJob, batchRecords: batchRecords, profileBytes: profileBytes}
	return g.dataset(keys)
}

func (g *generator) dataset(keys int) *dataset {
	g.random = rand.New(rand.NewPCG(1, 1))
	job, batchRecords := g.job, g.batchRecords
	blocks, topics := eventBlocks, len(inputTopics(job))
	switch job {
	case profilesJob:
		blocks = keys / partitions / batchRecords
		g.chooseUsers(blocks * batchRecords)
	case joinJob:
		g.chooseUsers(blocks * batchRecords)
	default:
		g.chooseUsers(blocks * g.arrivals())
	}
	d := &dataset{records: topics * partitions * batchRecords}
	builders := []*record.Builder{record.NewBuilder(record.CodecLZ4), record.NewBuilder(record.CodecLZ4)}[:topics]
	var batch []byte
	for i := range blocks {
		b := &block{batches: make([][partitions][]byte, topics)}
		d.bytes = 0
		for p := range partitions {
			for r := range batchRecords {
				g.add(b, builders, g.user(i, p, r))
			}
			for topic, builder := range builders {
				batch = builder.Build(batch[:0])
				b.batches[topic][p] = bytes.Clone(batch)
				d.bytes += len(batch)
				builder.Reset()
			}
		}
		d.blocks = append(d.blocks, b)
	}
	return d
}

func inputTopics(job string) []string {
	if query, ok := nexmark.Queries[job]; ok {
		return query.Topics
	}
	switch job {
	case joinJob:
		return []string{"events", "payments"}
	case pricesJob:
		return []string{"events", "prices"}
	}
	return []string{"events"}
}

type generator struct {
	job          string
	random       *rand.Rand
	batchRecords int
	profileBytes int
	users        [partitions][]int32 // in random order
	key, value   []byte
	events       int64
}

func (g *generator) chooseUsers(each int) {
	for user, missing := int32(0), each*partitions; missing > 0; user++ {
		g.key = appendKey(g.key[:0], user)
		if p := client.PartitionOf(g.key, partitions); len(g.users[p]) < each {
			g.users[p] = append(g.users[p], user)
			missing--
		}
	}
	for _, users := range g.users {
		g.random.Shuffle(each, func(i, j int) { users[i], users[j] = users[j], users[i] })
	}
}

func appendKey(dst []byte, user int32) []byte {
	dst = append(dst, "user-0000000000"...)
	for i := len(dst) - 1; user > 0; i, user = i-1, user/10 {
		dst[i] += byte(user % 10)
	}
	return dst
}

// arrivals returns how many users start a visit, per partition and block.
func (g *generator) arrivals() int { return max(1, g.batchRecords/10) }

// user chooses the key of a record. For the join and for large state, each key occurs once. Otherwise a user stays for
// 20 blocks, and has about ten events in that time.
func (g *generator) user(block, partition, index int) int32 {
	users := g.users[partition]
	if g.job == joinJob || g.job == profilesJob {
		return users[block*g.batchRecords+index]
	}
	return users[(block*g.arrivals()+g.random.IntN(20*g.arrivals()))%len(users)]
}

// add appends a record to the batch of each input topic, and its result to the checksum.
func (g *generator) add(b *block, batches []*record.Builder, user int32) {
	g.key = appendKey(g.key[:0], user)
	if g.job == profilesJob {
		batches[0].Append(0, g.key, g.profile(), nil)
		b.checksum += hash(g.key)
		return
	}
	addEvent := func(to *record.Builder) event {
		e := g.event(g.key)
		value := toJSON(e)
		to.Append(0, g.key, value, nil)
		b.eventBytes += len(value)
		return e
	}
	e := addEvent(batches[0])
	switch g.job {
	case filterJob:
		if e.Type != "view" {
			b.checksum += hash(g.key) * hash(toJSON(summary{e.ID, e.Page, e.Amount}))
		}
	case joinJob:
		payment := addEvent(batches[1])
		b.checksum += hash(g.key) * hash(toJSON(summary{e.ID, e.Page, payment.Amount}))
	case windowsJob:
		b.checksum += hash([]byte(e.Page))
	case totalsJob:
		b.checksum += hash(g.key) * uint64(e.Amount)
	case sessionsJob:
		b.payments = append(b.payments, payment{user, uint64(e.Amount)})
	}
}

// event returns the next event. Their ids count from 0.
func (g *generator) event(user []byte) event {
	oneOf := func(values ...string) string { return values[g.random.IntN(len(values))] }
	g.events++
	return event{
		ID: g.events - 1, Time: 1_800_000_000_000 + g.events, User: string(user),
		Type:     oneOf("view", "view", "cart", "purchase"),
		Session:  fmt.Sprintf("%016x", g.random.Uint64()),
		Page:     fmt.Sprintf("/shop/items/%05d", g.random.IntN(pages)),
		Referrer: oneOf("https://example.com/search", "https://example.org/news", "https://example.net/offers"),
		Country:  oneOf("BR", "DE", "FR", "IN", "JP", "US"),
		Agent:    oneOf("Mozilla/5.0 (X11; Linux x86_64) Firefox/140.0", "Mozilla/5.0 (iPhone; iOS 19) Safari/605.1"),
		Amount:   1 + g.random.Int64N(50_000),
		Mobile:   g.random.IntN(2) == 0,
		Tags:     []string{oneOf("new", "returning"), oneOf("sale", "regular")},
	}
}

// profile returns a visit count of 1, followed by 44 bytes of fixed text and by random digits. It is valid
// until the next call.
func (g *generator) profile() []byte {
	g.value = binary.BigEndian.AppendUint64(g.value[:0], 1)
	g.value = append(g.value, "plan=standard;language=en;newsletter=no;key="...)
	for len(g.value) < g.profileBytes {
		var random [8]byte
		binary.BigEndian.PutUint64(random[:], g.random.Uint64())
		g.value = hex.AppendEncode(g.value, random[:])
	}
	return g.value[:g.profileBytes]
}

func toJSON(v any) []byte {
	text, _ := json.Marshal(v) // cannot fail for events and summaries
	return text
}
