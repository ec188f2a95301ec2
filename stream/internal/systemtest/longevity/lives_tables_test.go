package longevity

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Like lives_sources_test.go, this file gives the app a further branch that is checked without the model. It has each user's
// watch time, and a sum that is derived from it. The input is deleted, so every change must make do with the stored rows.

// watchTime is one version of that branch.
type watchTime struct {
	name string
	unit int64
	// option is a Version or a Migrate for the users' table.
	option topology.TableOption
	// isWeighted multiplies each user's time by a weight from another topic.
	isWeighted bool
}

func (w watchTime) addTo(top *topology.Topology) {
	from := func(suffix string) *topology.Stream[string, string] {
		return top.From(topology.NewTopic(w.name+suffix, serde.String, serde.String))
	}
	users := from("-in").GroupByKey().Aggregate(w.name, func(n int64, _ string) int64 { return n + w.unit }, w.option)
	if w.isWeighted {
		users = users.Join(from("-weights").ToTable(w.name+"-weight"), func(n int64, weight string) int64 { return n * int64(len(weight)) })
	}
	users.To(topology.NewTopic(w.name+"-users", serde.String, serde.Int64))
	users.GroupBy(w.name+"-all", func(int64) string { return "all" }).
		Reduce(w.name+"-total", func(a, b int64) int64 { return a + b }, func(a, b int64) int64 { return a - b }).
		To(topology.NewTopic(w.name+"-sum", serde.String, serde.Int64))
}

// tableLife is a life with a watchTime.
type tableLife struct {
	*life
	branch watchTime
	// views counts each user's input records, and clock is the last one's timestamp.
	views map[string]int64
	clock int64
}

// changeTables converts a unit, retires the migration, and joins a table from a new topic, all while input arrives.
func changeTables(l *life) {
	l.names++
	name := fmt.Sprint(l.prefix, "watch", l.names)
	s := &tableLife{life: l, branch: watchTime{name: name, unit: 1, option: topology.Version(1)}, views: map[string]int64{}}
	for _, suffix := range []string{"-in", "-weights", "-users", "-sum"} {
		l.must(l.client.CreateTopics(l.t.Context(), client.NewTopic{Name: name + suffix, Partitions: tallyPartitions, Replication: -1, Config: keepsAll}))
	}
	s.deployFor("ann", "bob", "carol", "dave")
	for p, at := range l.committed() {
		if p.Topic == name+"-in" {
			l.must(l.client.DeleteRecords(l.t.Context(), map[client.Partition]int64{p: at.Offset}))
		}
	}

	s.branch.unit = 60
	s.branch.option = topology.Migrate(2, func(n int64) int64 { return 60 * n })
	s.deployFor("ann", "carol", "eleanor")

	s.branch.option = topology.Version(2)
	s.branch.isWeighted = true
	s.deployFor(slices.Sorted(maps.Keys(s.views))[0]) // a new user would rightly have no row until the weight is read

	next := l.program
	next.Extend = func(top *topology.Topology) { top.Dropped(name) }
	l.must(l.deploy(next))
	l.program.Extend = nil
}

// deployFor deploys the branch while some users are active, and checks the results of all users.
func (s *tableLife) deployFor(users ...string) {
	var records []inputRecord
	for range loadSize / 2 {
		user := users[s.IntN(len(users))]
		s.views[user]++
		s.clock++
		for _, suffix := range []string{"-weights", "-in"} {
			records = append(records, keyedRecord(s.branch.name+suffix, tallyPartitions, user, s.clock))
		}
	}
	next := s.program
	next.Extend = s.branch.addTo
	s.say("the watch time becomes %+v", s.branch)
	s.whileFlowing(records, s.oneIn(4), func() { s.must(s.deploy(next)) })

	want := map[string]int64{}
	for user, views := range s.views {
		want[user] = views * s.branch.unit
		if s.branch.isWeighted {
			want[user] *= int64(len(user))
		}
		want["all"] += want[user]
	}
	s.await("the watch times and their sum are right", func() bool {
		got := s.watchTimes()
		s.differs = fmt.Errorf("the outputs have %v, and should have %v", got, want)
		return maps.Equal(got, want)
	})
}

// watchTimes returns the rows of both outputs. It fails if a row was ever deleted.
func (s *tableLife) watchTimes() map[string]int64 {
	rows := map[string]int64{}
	for _, r := range slices.Concat(s.read(s.branch.name+"-users", nil), s.read(s.branch.name+"-sum", nil)) {
		n, err := serde.Int64.Decode(r.Value)
		s.must(err)
		rows[string(r.Key)] = n
	}
	return rows
}
