package longevity

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This file contains what resets and restores have in common.

var repeatedCalls = regexp.MustCompile(`operator "([^"]+)" will repeat its calls`)

// acceptsCalls follows the advice if a command was refused because it would repeat calls, and reports whether it was.
func (l *life) acceptsCalls(err error) bool {
	if !says(err, "will repeat its calls") {
		return false
	}
	l.refused(err)
	for _, match := range repeatedCalls.FindAllStringSubmatch(err.Error(), -1) {
		l.settings.AcceptDuplicatesIn = append(l.settings.AcceptDuplicatesIn, match[1])
	}
	return true
}

// domains is a further branch, like watchTime. It counts users by their domain, and writes the counts to a compacted topic.
// It also counts the closed hours of a topic whose quiet partition holds them back until it is idle.
type domains struct {
	*life
	name string
	// users has each user's domain.
	users map[string]string
	sent  int64
}

// undoBadRows lets a version with a bug write wrong keys, and undoes that with a restore, and then with a reset.
func undoBadRows(l *life) {
	l.names++
	d := &domains{life: l, name: fmt.Sprint(l.prefix, "domains", l.names), users: map[string]string{}}
	for _, suffix := range []string{"-in", "-out", "-ticks", "-closed"} {
		l.must(l.client.CreateTopics(l.t.Context(), client.NewTopic{Name: d.name + suffix, Partitions: tallyPartitions, Replication: -1, Config: keepsAll}))
	}
	producer := l.newProducer()
	defer producer.Close()
	for _, hour := range []int64{0, 1, 2} {
		l.send(producer, keyedRecord(d.name+"-ticks", tallyPartitions, "clock", 1+hour*time.Hour.Milliseconds()))
	}
	l.must(l.deploy(d.version(false)))
	d.signUp(func() {})
	d.awaitCounts()

	l.undoWithSavepoint(d.runWithBug)
	d.signUp(func() { restart(l) }) // the corrections may be unfinished
	d.awaitCounts()

	if l.feed.Compacted() == nil {
		d.runWithBug()
		l.stopAll()
		l.program = d.version(false)
		sent := len(d.closedHours())
		l.startOver(0)
		d.signUp(func() { restart(l) })
		d.await("the count of closed hours is corrected", func() bool { return len(d.closedHours()) > sent })
		d.awaitCounts()
	}

	next := l.program
	next.Extend = func(top *topology.Topology) {
		for _, suffix := range []string{"-users", "-groups", "", "-hours", "-by-clock", "-all-hours", "-total"} {
			top.Dropped(d.name + suffix)
		}
	}
	l.must(l.deploy(next))
	l.program.Extend = nil
}

func (d *domains) version(hasBug bool) generate.Case {
	domainOf := func(domain string) string {
		if hasBug {
			return "@" + domain
		}
		return domain
	}
	next := d.program
	next.Extend = func(top *topology.Topology) {
		top.From(topology.NewTopic(d.name+"-in", serde.String, serde.String)).ToTable(d.name+"-users").
			GroupBy(d.name+"-groups", domainOf).DropEmpty().Count(d.name).
			MapValues(func(n int64) string { return fmt.Sprint(n) }).
			To(topology.NewTopic(d.name+"-out", serde.String, serde.String, topology.Compacted()))
		top.From(topology.NewTopic(d.name+"-ticks", serde.String, serde.String), topology.IdleTimeout(time.Second)).
			GroupBy(d.name+"-by-clock", func(string) string { return "clock" }).
			Window(topology.Tumbling(time.Hour).Grace(0)).Count(d.name+"-hours", topology.OnWindowClose()).Stream().
			GroupBy(d.name+"-all-hours", func(int64) string { return "hours" }).Count(d.name + "-total").
			MapValues(func(n int64) string { return fmt.Sprint(n) }).
			To(topology.NewTopic(d.name+"-closed", serde.String, serde.String, topology.Compacted()))
	}
	return next
}

// signUp writes new users while an operation runs.
func (d *domains) signUp(operation func()) {
	var records []inputRecord
	for range loadSize / 2 {
		d.sent++
		r := keyedRecord(d.name+"-in", tallyPartitions, fmt.Sprint("user", d.sent), d.sent)
		r.Value = fmt.Append(nil, "domain", d.IntN(5))
		d.users[string(r.Key)] = string(r.Value)
		records = append(records, r)
	}
	d.whileFlowing(records, false, operation)
}

func (d *domains) runWithBug() {
	d.must(d.deploy(d.version(true)))
	d.signUp(func() {})
	d.await("the output has a wrong key", func() bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(d.counts())), func(key string) bool { return key[0] == '@' })
	})
}

func (d *domains) counts() map[string]string {
	rows := map[string]string{}
	for _, r := range d.read(d.name+"-out", nil) {
		rows[string(r.Key)] = string(r.Value)
	}
	maps.DeleteFunc(rows, func(_, value string) bool { return value == "" })
	return rows
}

// awaitCounts waits until the output is right, and checks that no domain was deleted on the way.
func (d *domains) awaitCounts() {
	want := map[string]int{}
	for _, domain := range d.users {
		want[domain]++
	}
	d.await("the keyed output has converged", func() bool {
		got := d.counts()
		d.differs = fmt.Errorf("the output has %v, and should have %v", got, want)
		return fmt.Sprint(got) == fmt.Sprint(want)
	})
	for _, r := range d.read(d.name+"-out", nil) {
		if len(r.Value) == 0 && want[string(r.Key)] > 0 {
			d.t.Fatalf("the row of %s was deleted in between", r.Key)
		}
	}
	d.await("the closed hours are counted", func() bool { return slices.Contains(d.closedHours(), "2") })
}

// closedHours returns the updates of that count, and checks that it was never lowered or deleted.
func (d *domains) closedHours() (updates []string) {
	for _, r := range d.read(d.name+"-closed", nil) {
		updates = append(updates, string(r.Value))
	}
	if !slices.IsSorted(updates) {
		d.t.Fatalf("the count of closed hours has gone back in between: %q", updates)
	}
	return updates
}
