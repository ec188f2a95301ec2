package keys

import (
	"fmt"
	"hash/adler32"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/IBM/sarama"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// checker applies a rule as one process would.
type checker struct {
	group Group
	notes []Note
	rule  *Rule
}

// newChecker begins to check the topics "rows" and "orders".
func newChecker(partitions int32, pasts func(Input) Past) *checker {
	c := &checker{group: Group{Inputs: []Input{{"rows", "1", partitions}, {"orders", "2", partitions}}}}
	all := map[string]Past{}
	for _, in := range c.group.Inputs {
		if pasts != nil {
			all[in.Topic] = pasts(in)
		}
	}
	c.add(Begin(c.group, c.group.Unbegun(nil), all)...)
	return c
}

func (c *checker) add(notes ...Note) {
	c.notes = append(c.notes, notes...)
	if c.rule == nil {
		c.rule = NewRule(c.group, nil)
	}
	c.rule.apply(notes)
}

// passes reports whether a new record may be processed.
func (c *checker) passes(topic string, key []byte, partition int32) bool {
	r := &plan.Record{Key: key, Offset: 1000}
	if in := c.rule.For(topic); in.Judge(partition, r) == Unknown {
		c.add(Note{Input: in.Input, Keys: []Sighting{in.Sight(key, partition)}})
	}
	return c.rule.For(topic).Judge(partition, r) == Placed
}

func customer(n int) []byte { return fmt.Append(nil, "customer-", n) }

func allPartitioners(t *testing.T) map[string]partitioner {
	return map[string]partitioner{
		"murmur2":   ofSarama(t, sarama.NewMurmur2Partitioner),
		"FNV-1a":    ofSarama(t, sarama.NewHashPartitioner),
		"reference": ofSarama(t, sarama.NewReferenceHashPartitioner),
		"CRC-32":    ofSarama(t, sarama.NewConsistentCRCHashPartitioner),
		"FNV-1":     ofSarama(t, sarama.NewCustomHashPartitioner(fnv.New32)),
		"Adler":     func(key []byte, n int32) int32 { return int32(adler32.Checksum(key) % uint32(n)) },
		"first":     func([]byte, int32) int32 { return 0 },
	}
}

func TestSharedPartitionerNeverStops(t *testing.T) {
	for name, by := range allPartitioners(t) {
		for _, n := range []int32{2, 3, 4, 12, 64} {
			c := newChecker(n, nil)
			random := rand.New(rand.NewPCG(1, uint64(n)))
			for i := range 400 {
				key := customer(random.IntN(i + 1))
				if !c.passes(c.group.Inputs[random.IntN(2)].Topic, key, by(key, n)) {
					t.Fatalf("%s with %d partitions stops at %s", name, n, key)
				}
			}
		}
	}
}

// Numbered keys in simple partitioners are far from random, and must not be mistaken for a weak hash.
func TestSimplePartitionersProveNoHash(t *testing.T) {
	for _, format := range []string{"%d", "k%d", "customer-%d", "user:%06d", "%x", "%d-eu"} {
		for _, n := range []int32{2, 3, 4, 8} {
			for _, first := range []int{0, 1, 100, 1000, 123456} {
				byID := newChecker(n, nil)
				bySum := newChecker(n, nil)
				for id := first; id < first+rememberedKeys+50; id++ {
					key := fmt.Appendf(nil, format, id)
					if !byID.passes("rows", key, int32(id)%n) || !bySum.passes("rows", key, int32(adler32.Checksum(key)%uint32(n))) {
						t.Errorf("%d partitions stop at %s, with the hashes %q and %q", n, key, byID.rule.Hash(), bySum.rule.Hash())
						break
					}
				}
			}
		}
	}
}

// Whatever the two partitioners are, and however few keys there are, no key passes in two partitions.
func TestNoKeyPassesInTwoPartitions(t *testing.T) {
	partitioners := allPartitioners(t)
	for first, ofRows := range partitioners {
		for second, ofOrders := range partitioners {
			for _, keys := range []int{1, 3, 20, 200} {
				const n = 6
				c := newChecker(n, nil)
				random := rand.New(rand.NewPCG(2, uint64(keys)))
				passed := map[string]int32{}
				for range 2 * keys {
					key := customer(random.IntN(keys))
					topic, partition := "rows", ofRows(key, n)
					if random.IntN(2) == 0 {
						topic, partition = "orders", ofOrders(key, n)
					}
					if !c.passes(topic, key, partition) {
						continue
					}
					if earlier, ok := passed[string(key)]; ok && earlier != partition {
						t.Fatalf("%s and %s: %s has passed in partitions %d and %d", first, second, key, earlier, partition)
					}
					passed[string(key)] = partition
				}
			}
		}
	}
}

func TestProvenHashChecksKeysThatItHasNeverSeen(t *testing.T) {
	c := newChecker(4, nil)
	for i := range 16 {
		c.passes("rows", customer(i), client.PartitionOf(customer(i), 4))
	}
	right := client.PartitionOf(customer(99), 4)
	if c.rule.Hash() != Murmur2 || c.passes("orders", customer(99), (right+1)%4) || !c.passes("orders", customer(99), right) {
		t.Errorf("the rule has the hash %q", c.rule.Hash())
	}
	if topics := c.rule.For("orders").ToRepartition(); !slices.Equal(topics, []string{"orders"}) || !UsesMurmur2(c.notes, "rows", 4) {
		t.Errorf("the rule asks to repartition %q", topics)
	}
	if UsesMurmur2(c.notes, "rows", 8) || UsesMurmur2(nil, "rows", 4) {
		t.Error("the rule vouches for records that it hasn't checked")
	}
}

// The rule remembers only some of the rows, and the orders are for other customers.
func TestProvenHashContradictsAnUnknownOne(t *testing.T) {
	c := newChecker(4, nil)
	for i := range 2 * rememberedKeys {
		c.passes("rows", customer(i), int32(adler32.Checksum(customer(i))%4))
	}
	passed := 0
	for i := rememberedKeys; i < 2*rememberedKeys; i++ {
		if c.passes("orders", customer(i), client.PartitionOf(customer(i), 4)) {
			passed++
		}
	}
	if topics := c.rule.For("orders").ToRepartition(); passed != 15 || len(topics) != 2 || UsesMurmur2(c.notes, "rows", 4) {
		t.Errorf("%d orders have passed, and the rule asks to repartition %q", passed, topics)
	}
}

// One key in ten comes from a producer with another partitioner.
func TestSingleInputStopsOnlyAtASplitKey(t *testing.T) {
	for _, isRescaled := range []bool{false, true} {
		c := &checker{group: Group{Inputs: []Input{{"orders", "1", 4}}}}
		c.add(Begin(c.group, c.group.Inputs, map[string]Past{"orders": {IsRescaled: isRescaled}})...)
		for i := range 10_000 {
			partition, isForeign := client.PartitionOf(customer(i), 4), i%10 == 9
			if isForeign {
				partition = (partition + 1) % 4
			}
			if c.passes("orders", customer(i), partition) == (isForeign && isRescaled) {
				t.Fatalf("%s is judged wrongly, with isRescaled=%v", customer(i), isRescaled)
			}
		}
		if remembered := len(c.rule.places) + len(c.rule.fitting); remembered > rememberedKeys+rememberedExceptions {
			t.Errorf("the rule remembers %d keys", remembered)
		}
		if c.passes("orders", customer(0), (client.PartitionOf(customer(0), 4)+1)%4) {
			t.Error("an early key passes in a second partition")
		}
		if !isRescaled && c.passes("orders", customer(99), client.PartitionOf(customer(99), 4)) {
			t.Error("an exception also passes where the hash puts it")
		}
	}
}

func TestEarlierNoteWins(t *testing.T) {
	c := newChecker(4, nil)
	rows, orders := c.group.Inputs[0], c.group.Inputs[1]
	c.add(Note{Input: orders, Keys: []Sighting{orders.Sight(customer(1), 2)}}, Note{Input: rows, Keys: []Sighting{rows.Sight(customer(1), 3)}})
	if !c.passes("orders", customer(1), 2) || c.passes("rows", customer(1), 3) {
		t.Error("the later note has changed the key's partition")
	}
}

func TestPastNeverStopsCorrectRecords(t *testing.T) {
	const n = 4
	for name, by := range allPartitioners(t) {
		for _, keys := range []int{5, 100} {
			c := newChecker(n, func(in Input) Past {
				past := Past{Ends: []int64{500, 500, 500, 500}}
				for i := range keys {
					past.Recent = append(past.Recent, PastRecord{Sighting: in.Sight(customer(i), by(customer(i), n))})
				}
				past.Recent = append(past.Recent, PastRecord{Sighting: in.Sight(customer(0), (by(customer(0), n)+1)%n)})
				for partition := range int32(n) {
					past.Recent = append(past.Recent, PastRecord{Sighting: in.Sight([]byte("tick"), partition), Timestamp: 7})
				}
				return past
			})
			wrong := (by(customer(1), n) + 1) % n
			if c.rule.For("orders").Judge(wrong, &plan.Record{Key: customer(1), Offset: 499}) != Placed {
				t.Errorf("%s with %d keys: a stray from the past stops the app", name, keys)
			}
			if c.passes("orders", customer(1), wrong) {
				t.Errorf("%s with %d keys: a new stray passes", name, keys)
			}
			if !c.passes("rows", []byte("tick"), 0) || !c.passes("rows", []byte("tick"), 1) || UsesMurmur2(c.notes, "rows", n) {
				t.Errorf("%s with %d keys: a heartbeat stops the app, or the past's stray is forgotten", name, keys)
			}
			for i := range keys + 20 {
				if !c.passes("orders", customer(i), by(customer(i), n)) {
					t.Fatalf("%s with %d keys: the correct %s stops the app", name, keys, customer(i))
				}
			}
		}
	}
}

func TestOldPartitionCountAfterARescale(t *testing.T) {
	c := newChecker(4, func(Input) Past { return Past{Ends: []int64{500, 500, 0, 0}, IsRescaled: true} })
	for i := range 20 {
		old := client.PartitionOf(customer(i), 2)
		hasMoved := old != client.PartitionOf(customer(i), 4)
		if c.passes("orders", customer(i), old) == hasMoved || c.rule.For("orders").Judge(old, &plan.Record{Key: customer(i), Offset: 499}) != Placed {
			t.Errorf("%s is judged wrongly in its old partition", customer(i))
		}
	}
}

func BenchmarkJudge(b *testing.B) {
	in := NewRule(Group{Inputs: []Input{{"orders", "1", 4}}, HasOwn: true}, nil).For("orders")
	r := &plan.Record{Key: customer(123456)}
	partition := client.PartitionOf(r.Key, 4)
	for b.Loop() {
		if in.Judge(partition, r) != Placed {
			b.Fatal("the record is misplaced")
		}
	}
}
