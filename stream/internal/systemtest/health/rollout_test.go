package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A record needs several commits to pass a foreign-key join. If commits are slow, the rebuild always trails the app by many
// seconds, although it keeps up with the input.
func TestDeepRebuildGetsReadyDespiteSlowCommits(t *testing.T) {
	slow.Test(t)
	inVirtualTime(t, func(r *rig) {
		r.commitTime = 1500 * time.Millisecond
		type tally struct{ Records int }
		start := func(version int) *stream.App {
			r.Topology = topology.New()
			parents := r.From(rows).ToTable("parents")
			parentOf := func(t tally) string { return fmt.Sprint("k", t.Records%10) }
			r.From(in).GroupBy("by-digit", func(v string) string { return v[len(v)-1:] }).
				Aggregate("tallies", func(t tally, _ string) tally { return tally{t.Records + 1} }, topology.Version(version)).
				JoinForeign("joined", parents, parentOf, func(_ tally, parent string) string { return parent }).To(out)
			return r.start()
		}
		r.write("rows", 10, plain)
		r.feed("in", 10, time.Second, plain)
		start(1)
		r.sleep(5 * time.Second)

		next := start(2)
		r.within("the new process is ready", 30*time.Second, func() bool { return next.Ready() == nil })
		r.always("it stays ready", 20*time.Second, func() bool { return next.Ready() == nil })
		if changes := fmt.Sprint(next.Health().Rebuild.Changes); !strings.Contains(changes, "changed") || strings.Contains(changes, "field") {
			r.Errorf("while the app is ahead, the changes are %s", changes)
		}
	})
}

// The rebuild meets a bad record, and then resumes after retention has overtaken it.
func TestAdviceForARebuildDoesNotHarmItsApp(t *testing.T) {
	slow.Extra(t)
	inVirtualTime(t, func(r *rig) {
		define := func(version topology.VersionOption) {
			r.Topology = topology.New(topology.OnError(topology.DeadLetter("failed")))
			numbers := r.From(topology.NewTopic("in", serde.String, serde.JSON[int]()))
			numbers.JoinTable(r.From(rows).ToTable("rows"), func(n int, _ string) int { return n }).GroupByKey().Count("counts", version)
		}
		writeInput := func() {
			r.write("in", 100, plain)
			r.write("in", 1, func(int) plan.Record { return sentRecord("k", "not a number") })
			r.sleep(time.Second)
		}
		define(topology.Version(1))
		r.start()
		writeInput()
		define(topology.Version(2).FromRetained())
		r.must(r.runFor(2 * time.Second))
		writeInput()
		r.must(r.client.DeleteRecords(r.ctx, map[client.Partition]int64{{Topic: "in"}: 80}))
		r.write("rows", 100, plain)

		r.cfg.Metrics = prometheus.NewRegistry()
		next := r.start()
		r.within("the rebuild has problems", time.Minute, func() bool {
			problems := fmt.Sprint(next.Health().Problems)
			return strings.Contains(problems, status.LostRecords)
		})
		for _, harmful := range []string{"produce them again", "reset", "DeadLetter"} {
			if problems := fmt.Sprint(next.Health().Problems); strings.Contains(problems, harmful) {
				r.Errorf("the advice mentions %q: %s", harmful, problems)
			}
		}
	})
}
