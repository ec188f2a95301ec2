package lifecycle_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// joinWith returns a reducer whose separator shows which version has computed a row.
func joinWith(separator string) func(a, b string) string {
	return func(a, b string) string { return a + separator + b }
}

// expectRows runs the app until the end of its input, and checks that all keys have the same row.
func (r *rescaleRig) expectRows(want string) {
	r.Helper()
	app, stop := r.start()
	defer stop()
	await.True(r, "the app runs", func() bool { return r.Failed() || app.State() == stream.Running })
	r.must(app.EndInput(r.Context()))
	rows := map[string]string{}
	for _, record := range r.output() {
		rows[record.Key] = record.Value
	}
	r.same(slices.Collect(maps.Values(rows)), slices.Repeat([]string{want}, 40))
}

func TestRebuildAfterTwoRescales(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	use := func(version topology.VersionOption, separator string) {
		top := topology.New()
		rows := top.From(r.topic("rows")).ToTable("table")
		top.From(r.topic("events")).JoinTable(rows, join).GroupByKey().Reduce("all", joinWith(separator), version).To(r.topic("out"))
		r.use(top)
	}
	use(topology.Version(1), " ")
	r.write(slices.Concat(round("rows", "1", 10, 2), round("events", "a", 20, 2))...)
	r.expectRows("a1")
	r.write(round("events", "b", 30, 2)...)
	r.grow(4, "events", "rows")
	r.write(slices.Concat(round("rows", "2", 40, 4), round("events", "c", 50, 4))...)
	r.rescale(4)

	use(topology.Version(2), "+")
	r.refusesToStart("run the previous program until it has caught up")
	use(topology.Version(1), " ")
	r.expectRows("a1 b1 c2")
	r.grow(8, "events", "rows")
	r.rescale(8)
	r.write(round("events", "d", 60, 8)...)
	r.expectRows("a1 b1 c2 d2")
	use(topology.Version(2), "+")
	r.expectRows("a1+b1+c2+d2")

	// A compacted table's current rows stay in their keys' previous partitions forever.
	r.must(r.client.AlterConfigs(t.Context(), client.TopicResource(r.prefix+"rows"), map[string]string{"cleanup.policy": "compact"}))
	use(topology.Version(3).FromRetained(), "/")
	r.expectRows("a2/b2/c2/d2")
	r.write(round("events", "e", 70, 8)...)
	r.expectRows("a2/b2/c2/d2/e2")
	use(topology.Version(2), "+") // a rollback
	r.expectRows("a1+b1+c2+d2+e2")
	if problems := strings.Join(r.problems, "\n"); strings.Contains(problems, "partition") {
		t.Errorf("the rebuilds have mistaken the older records for misplaced ones:\n%s", problems)
	}
}

// Distinct makes a rollback read the older records too, although the retired store already includes them.
func TestRollbackAfterRescaleSkipsInheritedRecords(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	use := func(version int, separator string) {
		top := topology.New()
		unique := top.From(r.topic("events")).Distinct("seen", time.Millisecond)
		unique.GroupByKey().Reduce("all", joinWith(separator), topology.Version(version)).To(r.topic("out"))
		r.use(top)
	}
	use(1, " ")
	r.write(round("events", "a", 10, before)...)
	r.expectRows("a")
	r.grow(after, "events")
	r.rescale(after)
	r.write(round("events", "b", 20, after)...)
	r.expectRows("a b")
	use(2, "+")
	r.write(round("events", "c", 30, after)...)
	r.expectRows("a+b+c")
	use(1, " ")
	r.expectRows("a b c")
}

// One producer already writes to the added partitions, while another writes later records to the previous ones.
func TestRebuildAfterRescaleMakesNoRecordLate(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	use := func(version int, separator string) {
		top := topology.New()
		seconds := top.From(r.topic("events")).GroupByKey().Window(topology.Tumbling(time.Second))
		seconds.Count("seconds")
		all := seconds.Late().Merge(top.From(r.topic("rows")))
		all.GroupByKey().Reduce("late", joinWith(separator), topology.Version(version)).To(r.topic("out"))
		r.use(top)
	}
	use(1, " ")
	r.write(slices.Concat(round("rows", "none", 10, before), round("rows", "late", 20, before), round("events", "a", 1100, before))...)
	r.expectRows("none late")
	r.grow(after, "events", "rows")
	r.write(slices.DeleteFunc(round("events", "b", 1200, after), func(e event) bool { return e.Partition < before })...)
	r.write(round("events", "c", 5000, before)...)
	r.rescale(after)
	r.expectRows("none late")
	use(2, "+")
	r.expectRows("none+late")
}

// Tasks can't share records that have to be sorted, so the rebuild needs one of two remedies.
func TestRebuildAfterRescaleOfSortedInput(t *testing.T) {
	slow.Test(t)
	for _, remedy := range []string{"put a Repartition", "wait until retention"} {
		t.Run(remedy, func(t *testing.T) {
			r := newRescaleRig(t)
			use := func(version topology.VersionOption, separator string, repartitions bool) {
				top := topology.New()
				events := top.From(r.topic("events"), topology.Disorder(time.Millisecond))
				if repartitions {
					events = events.Repartition("again")
				}
				events.GroupByKey().Reduce("all", joinWith(separator), version).To(r.topic("out"))
				r.use(top)
			}
			use(topology.Version(1), " ", false)
			r.write(round("events", "a", 10, before)...)
			r.expectRows("a")
			older := r.ends()
			maps.DeleteFunc(older, func(p client.Partition, _ int64) bool { return p.Topic != r.prefix+"events" })
			r.grow(after, "events")
			r.rescale(after)
			r.write(slices.Concat(round("events", "b", 20, after), round("events", "c", 30, after))...)
			r.expectRows("a b c")

			use(topology.Version(2).FromRetained(), "+", false)
			r.refusesToStart(remedy)
			if remedy == "put a Repartition" {
				use(topology.Version(2), "+", true)
				r.expectRows("a+b+c")
			} else {
				r.must(r.client.DeleteRecords(t.Context(), older))
				r.expectRows("b+c")
			}
		})
	}
}
