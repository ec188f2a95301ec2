package placement

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

var cities = keys.Input{Topic: "cities", Partitions: 4}

// newJoin returns a group in which repartitioned orders look up cities.
func newJoin() *group {
	guard := &Guard{cfg: Config{Wake: func() {}}}
	g := &group{
		guard: guard, cfg: &guard.cfg, isJoin: true, lookups: []lookup{{topic: "by-customer"}},
		wake: make(chan struct{}, 1), strays: map[client.Partition]*stop{}, coverage: newCoverage(),
	}
	g.view.Store(newView(keys.Group{Inputs: []keys.Input{cities}, HasOwn: true}, nil, nil))
	guard.all = []*group{g}
	return g
}

// After a rescale, a task can read its table from another task's partition, which needs no reader. Only a scan can clear its lookups then.
func TestLookupsAloneMakeTheGroupScan(t *testing.T) {
	g := newJoin()
	r := g.guard.Open(client.Partition{Topic: "by-customer"})
	if g.readers != 1 || g.coverage.phase != starting {
		t.Fatalf("the group has %d readers in phase %d", g.readers, g.coverage.phase)
	}
	r.Close()
	if g.readers != 0 {
		t.Errorf("%d readers remain", g.readers)
	}
}

func TestOnlyALongScanExcusesWaitingInput(t *testing.T) {
	g := newJoin()
	g.open()
	expect := func(awaits bool, when string) {
		t.Helper()
		if g.guard.AwaitsLongScan() != awaits {
			t.Errorf("%s, AwaitsLongScan returns %v", when, !awaits)
		}
	}
	expect(false, "before a scan")
	g.scanBegan.Store(new(time.Now()))
	expect(false, "in a short scan")
	began := time.Now().Add(-time.Minute)
	g.scanBegan.Store(&began)
	expect(true, "in a long scan")
	g.change(func() { g.coverage.failScan(nil, began, time.Now()) })
	expect(false, "while the input is unreadable")
}

func TestAdviceSaysIfTheEarlierRecordDefiedTheHash(t *testing.T) {
	key := []byte("ann")
	home := client.PartitionOf(key, cities.Partitions)
	topics := keys.Group{Inputs: []keys.Input{cities}}
	start := &keys.Start{Group: topics, Hash: keys.Murmur2}
	v := newView(topics, []keys.Note{{Input: cities, Start: start, Keys: []keys.Sighting{cities.Sight(key, (home+1)%4)}}}, nil)
	g := newJoin()
	g.view.Store(v)
	for partition, cautions := range map[int32]bool{home: true, (home + 2) % 4: false} {
		p := client.Partition{Topic: cities.Topic, Partition: partition}
		g.stopAt(v, p, v.check(p, []plan.Record{{Key: key}}).stray)
		if advice := g.explain(g.strays[p], topics.Inputs).Error(); strings.Contains(advice, "another stop") != cautions {
			t.Errorf("the advice for partition %d is %s", partition, advice)
		}
	}
}
