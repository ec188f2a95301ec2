package stream_test

import (
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// A new operator runs beside one that has an open window, and then replaces it. Both emit only complete minutes.
func TestReplaceOperatorWithOpenWindows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := &advised{cluster: newCluster(t)}
	in := a.topic("in", 1)
	oldOut := a.topic("old", 1)
	newOut := a.topic("new", 1)
	type names struct{ count, aggregate, dropped string }
	program := func(n names) *topology.Plan {
		top := topology.New()
		minutes := top.From(textTopic(in)).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0))
		format := func(k topology.WindowedKey[string], count int64) (string, string) {
			return "", fmt.Sprintf("minute %d: %d", k.StartTime().Unix()/60, count)
		}
		if n.count != "" {
			minutes.Count(n.count, topology.OnWindowClose()).Stream().Map(format).To(textTopic(oldOut))
		}
		if n.aggregate != "" {
			add := func(count int64, _ string) int64 { return count + 1 }
			minutes.Aggregate(n.aggregate, add, topology.OnWindowClose()).Stream().Map(format).To(textTopic(newOut))
		}
		if n.dropped != "" {
			top.Dropped(n.dropped)
		}
		return build(t, top)
	}
	var log syncBuffer
	var second int64
	runUntil := func(end int64, n names) *running {
		var records []plan.Record
		for ; second < end; second++ {
			records = append(records, valueFrom(second, "k", "v"))
		}
		a.produce(in, records...)
		app := a.start(program(n), func(cfg *stream.Config) { cfg.Logger = zerolog.New(&log) })
		a.awaitOffset(in, end)
		return app
	}
	compare := func(n names) *admin.PlanComparison {
		return must(admin.ComparePlan(t.Context(), program(n), a.appConfig()))(t)
	}

	runUntil(100, names{count: "old"}).stopped()

	app := runUntil(200, names{count: "old", aggregate: "new"})
	a.reader(oldOut).values("minute 0: 60", "minute 1: 60", "minute 2: 60")
	final := names{aggregate: "new", dropped: "old"}
	a.says(compare(names{aggregate: "new"}), "refuses to start", `to give up the waiting records, add t.Dropped("old")`, "run the new one beside it")
	a.says(compare(final), "!refuses to start", "will never be written", "leat app prune")
	app.stopped()

	runUntil(250, final)
	a.reader(newOut).values("minute 1: 60", "minute 2: 60", "minute 3: 60")
	if !regexp.MustCompile(`"level":"warn".*removed, although unfinished records wait`).MatchString(log.String()) {
		t.Errorf("no warning about the open window:\n%s", log.String())
	}
	a.says(compare(final), "is the one that ran last")
}

// If the repartition came back with its unread record, the rebuilt count would include that record twice.
func TestDroppedRepartitionComesBackWithoutItsRecords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := &advised{cluster: newCluster(t)}
	in := a.topic("in", 1)
	out := a.topic("out", 1)
	copies := a.topic("copies", 1)
	program := func(failure error) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			check := func(r *topology.Record[string, string]) (string, error) { return r.Value, failure }
			checked := from(in).Repartition("spread").MapValuesRecord(check, topology.OnError(topology.Retry(1000, time.Millisecond)))
			checked.To(textTopic(copies))
			checked.GroupByKey().Reduce("all", func(a, b string) string { return a + b }).To(textTopic(out))
		})
	}
	a.produce(in, row("k", "a", 1))
	app := a.start(program(errors.New("stuck")), nil)
	a.awaitOffset(in, 1)
	app.stoppedWithoutDrain()

	without := func(dropped string) *topology.Plan {
		top := topology.New()
		top.From(textTopic(in))
		top.Dropped(dropped)
		return build(t, top)
	}
	a.refusal(without("other"), `t.Dropped("spread")`)
	a.produce(in, row("other", "x", 2))
	app = a.start(without("spread"), nil)
	a.awaitOffset(in, 2)
	app.stopped()

	a.produce(in, row("k", "b", 2))
	a.start(program(nil), nil)
	a.awaitRows(out, map[string]string{"k": "ab", "other": "x"})
}
