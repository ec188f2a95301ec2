package balance

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

const (
	gigabyte  = 1 << 30
	unlimited = 1 << 60
)

// cluster is the input of a plan.
type cluster struct {
	brokers    []Broker // a broker's ID is its index
	partitions []Partition
}

func (c *cluster) addBrokers(count int) {
	for range count {
		c.brokers = append(c.brokers, Broker{ID: int32(len(c.brokers)), Room: unlimited})
	}
}

func (c *cluster) create(topic string, count, factor int) {
	for n, replicas := range Place(c.brokers, len(c.partitions), count, factor) {
		c.partitions = append(c.partitions, Partition{Topic: topic, Partition: int32(n), Replicas: replicas})
	}
}

// apply carries out moves, checks that they follow rule 1, and returns the number of copies.
func (c *cluster) apply(t rapid.TB, moves []Move) (copies int) {
	t.Helper()
	for _, m := range moves {
		p := &c.partitions[slices.IndexFunc(c.partitions, func(p Partition) bool { return p.Topic == m.Topic && p.Partition == m.Partition })]
		distinct := slices.Compact(slices.Sorted(slices.Values(m.To)))
		if p.Pinned || !slices.Equal(p.Replicas, m.From) || len(distinct) != len(m.To) {
			t.Fatalf("invalid move %+v of %+v", m, *p)
		}
		for _, id := range m.To {
			if slices.Contains(m.From, id) {
				continue
			}
			b := &c.brokers[id]
			b.Room -= p.Bytes
			if b.Down || b.Cordoned || b.Room < 0 {
				t.Fatalf("move %+v copies to %+v", m, *b)
			}
			copies++
		}
		p.Replicas = m.To
	}
	return copies
}

func (c *cluster) rebalance(t rapid.TB) (copies int) {
	t.Helper()
	return c.apply(t, Rebalance(c.brokers, c.partitions))
}

// load has a number for each broker.
type load struct{ replicas, leaders, bytes []int64 }

// load sums up a topic, or all topics for "".
func (c *cluster) load(topic string) load {
	l := load{make([]int64, len(c.brokers)), make([]int64, len(c.brokers)), make([]int64, len(c.brokers))}
	for _, p := range c.partitions {
		if topic != "" && p.Topic != topic {
			continue
		}
		l.leaders[p.Replicas[0]]++
		for _, id := range p.Replicas {
			l.replicas[id]++
			l.bytes[id] += p.Bytes
		}
	}
	return l
}

func gap(numbers []int64) int64 { return slices.Max(numbers) - slices.Min(numbers) }

func (c *cluster) racksOf(replicas []int32) int {
	racks := map[string]bool{}
	for _, id := range replicas {
		racks[c.brokers[id].Rack] = true
	}
	return len(racks)
}

// checkRules checks rules 2 and 3 in a cluster whose brokers can all receive replicas.
func (c *cluster) checkRules(t rapid.TB) {
	t.Helper()
	rackSizes := map[string]int64{}
	for _, b := range c.brokers {
		rackSizes[b.Rack]++
	}
	equalRacks := gap(slices.Collect(maps.Values(rackSizes))) == 0
	for _, p := range c.partitions {
		if c.racksOf(p.Replicas) != min(len(p.Replicas), len(rackSizes)) {
			t.Fatalf("%+v is in too few racks of %+v", p, c.brokers)
		}
		if p.Partition > 0 {
			continue
		}
		l := c.load(p.Topic)
		if gap(l.leaders) > 1 {
			t.Fatalf("the leaders of %s are spread %v in %+v", p.Topic, l.leaders, *c)
		}
		for _, a := range c.brokers {
			for _, b := range c.brokers {
				peers := equalRacks || a.Rack == b.Rack // a small rack's brokers must store more
				if peers && l.replicas[a.ID] > l.replicas[b.ID]+1 {
					t.Fatalf("the replicas of %s are spread %v in %+v", p.Topic, l.replicas, *c)
				}
			}
		}
	}
}

func drawBrokers(t *rapid.T, maxRacks int) *cluster {
	c := &cluster{}
	c.addBrokers(rapid.IntRange(1, 9).Draw(t, "brokers"))
	racks := rapid.IntRange(1, maxRacks).Draw(t, "racks")
	for n := range c.brokers {
		c.brokers[n].Rack = fmt.Sprint(rapid.IntRange(1, racks).Draw(t, "rack"))
	}
	return c
}

func (c *cluster) drawFactor(t *rapid.T) int {
	return rapid.IntRange(1, min(4, len(c.brokers))).Draw(t, "factor")
}

func (c *cluster) drawTopics(t *rapid.T) {
	for n := range rapid.IntRange(1, 6).Draw(t, "topics") {
		c.create(fmt.Sprint("t", n), rapid.IntRange(1, 25).Draw(t, "partitions"), c.drawFactor(t))
	}
}

// drawDisorder returns a cluster whose partitions have arbitrary replicas and sizes.
func drawDisorder(t *rapid.T) *cluster {
	c := drawBrokers(t, 4)
	c.drawTopics(t)
	for n := range c.partitions {
		p := &c.partitions[n]
		p.Bytes = rapid.Int64Range(0, 100).Draw(t, "size") * gigabyte
		for r, b := range rapid.Permutation(c.brokers).Draw(t, "replicas")[:len(p.Replicas)] {
			p.Replicas[r] = b.ID
		}
	}
	return c
}

func (c *cluster) drawObstacles(t *rapid.T) {
	for n := range c.brokers {
		b := &c.brokers[n]
		switch rapid.IntRange(0, 5).Draw(t, "obstacle") {
		case 1:
			b.Room = rapid.Int64Range(-1, 300).Draw(t, "room") * gigabyte
		case 2:
			b.Cordoned = true
		case 3:
			b.Down = true
		}
	}
	c.partitions[0].Pinned = rapid.Bool().Draw(t, "pinned")
}

func TestNewTopicsFollowTheRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawBrokers(t, 4)
		c.create("t", rapid.IntRange(1, 50).Draw(t, "partitions"), c.drawFactor(t))
		c.checkRules(t)
		if moves := Rebalance(c.brokers, c.partitions); len(moves) > 0 {
			t.Fatalf("a rebalance changes a new topic: %+v", moves)
		}
	})
}

func TestRebalancedTopicsFollowTheRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawDisorder(t)
		moves := Rebalance(c.brokers, c.partitions)
		slices.Reverse(c.partitions)
		if !reflect.DeepEqual(moves, Rebalance(c.brokers, c.partitions)) {
			t.Fatal("the plan depends on the order of the partitions")
		}
		c.apply(t, moves)
		c.checkRules(t)
		oneRack := !slices.ContainsFunc(c.brokers, func(b Broker) bool { return b.Rack != c.brokers[0].Rack })
		if total := c.load("").replicas; oneRack && gap(total) > 1 {
			t.Fatalf("the replicas are spread %v", total)
		}
		if again := Rebalance(c.brokers, c.partitions); len(again) > 0 {
			t.Fatalf("a second rebalance moves %+v", again)
		}
	})
}

func TestRebalanceRespectsObstacles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawDisorder(t)
		c.drawObstacles(t)
		moves := Rebalance(c.brokers, c.partitions)
		c.apply(t, moves)
		for _, m := range moves {
			if len(m.To) != len(m.From) || c.racksOf(m.To) < c.racksOf(m.From) {
				t.Fatalf("move %+v loses a replica or a rack", m)
			}
		}
	})
}

// The new brokers' share has to be copied. Evening out the totals can take one more copy for each old broker.
func TestGrowthCopiesLittle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &cluster{}
		old := rapid.IntRange(1, 8).Draw(t, "brokers")
		c.addBrokers(old)
		c.drawTopics(t)
		c.rebalance(t)
		c.addBrokers(rapid.IntRange(1, 3).Draw(t, "added"))
		extra := int64(c.rebalance(t))
		for _, received := range c.load("").replicas[old:] {
			extra -= received
		}
		if extra >= int64(old) {
			t.Fatalf("%d copies between the %d old brokers", extra, old)
		}
	})
}

func TestDrainCopiesOnlyTheDrainedReplicas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawDisorder(t)
		c.drawObstacles(t)
		moves, err := Drain(c.brokers, c.partitions, 0)
		c.apply(t, moves)
		for _, m := range moves {
			if m.Copies() != 1 || len(m.To) != len(m.From) || !slices.Contains(m.From, 0) || slices.Contains(m.To, 0) {
				t.Fatalf("move %+v doesn't just replace broker 0", m)
			}
		}
		left := slices.ContainsFunc(c.partitions, func(p Partition) bool { return !p.Pinned && slices.Contains(p.Replicas, 0) })
		if _, short := errors.AsType[*ShortageError](err); short != left {
			t.Fatalf("replicas are left: %v, but the error is %v", left, err)
		}
	})
}

func TestSetFactorOnlyAddsOrRemoves(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawDisorder(t)
		factor := c.drawFactor(t)
		moves, err := SetFactor(c.brokers, c.partitions, []string{"t0"}, factor)
		if err != nil {
			t.Fatal(err)
		}
		c.apply(t, moves)
		for _, m := range moves {
			if m.Topic != "t0" || m.Copies() != max(0, factor-len(m.From)) || c.racksOf(m.To) < min(factor, c.racksOf(m.From)) {
				t.Fatalf("move %+v", m)
			}
		}
		if slices.ContainsFunc(c.partitions, func(p Partition) bool { return p.Topic == "t0" && len(p.Replicas) != factor }) {
			t.Fatalf("not every partition has %d replicas: %+v", factor, c.partitions)
		}
	})
}

func TestSetFactorAfterASingleBrokerHasGrown(t *testing.T) {
	c := &cluster{}
	c.addBrokers(1)
	c.create("t", 50, 1)
	c.addBrokers(2)
	for _, factor := range []int{3, 2, 1} {
		moves, err := SetFactor(c.brokers, c.partitions, []string{"t"}, factor)
		if err != nil {
			t.Fatal(err)
		}
		c.apply(t, moves)
		c.checkRules(t)
	}
}

// A planner that evened out only the totals spread the leaders of "orders" 7/5/0/0.
func TestFourthBrokerLeadsItsShareOfEachTopic(t *testing.T) {
	c := &cluster{}
	c.addBrokers(3)
	c.create("audit", 48, 3)
	c.create("orders", 12, 3)
	c.create("payments", 24, 3)
	c.addBrokers(1)
	if copies := c.rebalance(t); copies != 63 {
		t.Errorf("%d copies, want a quarter of the 252 replicas", copies)
	}
	c.checkRules(t)
}

// The replicas are as even as the racks allow, but brokers 4, 5 and 7 have only two partitions among them.
func TestLeadersAreEvenInRacksOfDifferentSizes(t *testing.T) {
	c := &cluster{}
	c.addBrokers(8)
	for _, id := range []int{0, 6, 7} {
		c.brokers[id].Rack = "small"
	}
	for n, replicas := range [][]int32{{0, 1}, {1, 0}, {6, 2}, {6, 3}, {4, 7}, {3, 6}, {7, 5}, {2, 0}} {
		c.partitions = append(c.partitions, Partition{Topic: "t", Partition: int32(n), Replicas: replicas})
	}
	c.rebalance(t)
	c.checkRules(t)
}

// The counts are even from the start, but all large partitions are on one broker.
func TestLargePartitionsAreSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &cluster{}
		c.addBrokers(rapid.IntRange(2, 6).Draw(t, "brokers"))
		count := len(c.brokers) * rapid.IntRange(1, 12).Draw(t, "partitions per broker")
		perTopic := rapid.SampledFrom([]int{1, count}).Draw(t, "partitions per topic")
		for n := range count / perTopic {
			c.create(fmt.Sprint("t", n), perTopic, 1)
		}
		for n, p := range c.partitions {
			if p.Replicas[0] == 0 {
				c.partitions[n].Bytes = gigabyte
			}
		}
		c.rebalance(t)
		c.checkRules(t)
		if bytes := c.load("").bytes; gap(bytes) > gigabyte {
			t.Fatalf("the bytes are spread %v", bytes)
		}
	})
}

func BenchmarkRebalance(b *testing.B) {
	for _, topics := range []int{1, 1000, 10_000} {
		c := &cluster{}
		c.addBrokers(5)
		for n := range topics {
			c.create(fmt.Sprint("t", n), 10_000/topics, 3)
		}
		c.addBrokers(1)
		for n := range c.brokers {
			c.brokers[n].Rack = fmt.Sprint(n % 3)
		}
		for n := range c.partitions {
			c.partitions[n].Bytes = int64(n%35) * gigabyte
		}
		b.Run(fmt.Sprint(topics, " topics"), func(b *testing.B) {
			for b.Loop() {
				Rebalance(c.brokers, c.partitions)
			}
		})
	}
}
