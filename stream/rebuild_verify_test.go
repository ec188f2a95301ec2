package stream_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	onlyCount    struct{ N int }
	countAndTop  struct{ N, Top int }
	countAndLast struct{ N, Last int }
)

func (c onlyCount) plus(n int) onlyCount       { return onlyCount{c.N + n} }
func (c onlyCount) String() string             { return strconv.Itoa(c.N) }
func (c countAndTop) plus(n int) countAndTop   { return countAndTop{c.N + n, max(c.Top, n)} }
func (c countAndTop) String() string           { return strconv.Itoa(c.N) }
func (c countAndLast) plus(n int) countAndLast { return countAndLast{c.N + n, n} }
func (c countAndLast) String() string          { return strconv.Itoa(c.N) }

type runningTotal[T any] interface {
	plus(int) T
	fmt.Stringer
}

// oneFormat is a serde that rejects all values but one, and decodes that as the number 1.
type oneFormat struct {
	topology.Serde[int]
	value string
}

func (f oneFormat) Decode(encoded []byte) (int, error) {
	if string(encoded) != f.value {
		return 0, errors.New("unknown format")
	}
	return 1, nil
}

func (r *rebuilding) reading(top *topology.Topology, format string) *topology.Stream[string, int64] {
	in := topology.NewTopic[string, int](r.in, serde.String, oneFormat{serde.JSON[int](), format})
	return top.From(in, topology.OnError(topology.Skip())).MapValues(func(n int) int64 { return int64(n) })
}

// totaling returns a program that adds a weight for each record in a format.
func totaling[T runningTotal[T]](r *rebuilding, format string, weight int, version topology.VersionOption) *topology.Plan {
	top := topology.New()
	r.reading(top, format).GroupBy("by-nothing", func(int64) string { return "all" }).
		Aggregate("total", func(total T, n int64) T { return total.plus(int(n) * weight) }, version).MapValues(T.String).To(textTopic(r.rows))
	return must(top.Build())(r.t)
}

func (r *rebuilding) expectFailure(app *running, words ...string) {
	r.t.Helper()
	err := app.wait()
	for _, want := range words {
		if err == nil || !strings.Contains(err.Error(), want) {
			r.t.Fatalf("got %v, want an error with %q", err, want)
		}
	}
}

func TestRebuildMustNotDropRecordsThatTheAppHasCounted(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	v := topology.Version
	r.produce(r.in, row("k", "old", 1), row("k", "garbage", 2), row("k", "old", 3))
	r.run(totaling[onlyCount](r, "old", 1, v(1)))
	r.run(totaling[onlyCount](r, "old", 1, v(2))) // the garbage has always failed
	r.produce(r.in, row("k", "new", 4), row("k", "garbage", 5))
	r.run(totaling[onlyCount](r, "new", 1, v(2)))
	r.awaitRows(r.rows, map[string]string{"all": "3"})
	r.written(r.rows)

	r.expectFailure(r.start(totaling[onlyCount](r, "new", 1, v(3)), nil), "2 records that the app had processed fail", "topology.Version(3).FromRetained()")
	r.run(totaling[onlyCount](r, "new", 1, v(3).FromRetained()))
	r.expect(r.rows, "all=1")
	findings := deploy.LastFindings(must(plantopic.ManifestOf(r.lifecycle()))(t))
	if want := `total: of 1 rows, 1 changed (field "N"), 0 removed, 0 added; lacks 2 records that only failed in the rebuild`; !slices.Contains(findings, want) {
		t.Errorf("the ledger has %q, want %q", findings, want)
	}
	r.run(totaling[onlyCount](r, "new", 10, v(4))) // the store has nothing more to lose
	r.expect(r.rows, "all=10")
}

func TestWindowsWithUnreadableRecordsKeepTheirResults(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	hourly := func(format string, version int) *topology.Plan {
		top := topology.New()
		r.reading(top, format).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", topology.Version(version))
		return must(top.Build())(t)
	}
	const hour = 3600
	r.produce(r.in, row("k", "old", hour))
	r.run(hourly("old", 1))
	r.expectFailure(r.start(hourly("new", 2), nil), "1 records that the app had processed fail")
	r.produce(r.in, row("k", "new", hour+1), row("k", "new", 5*hour))
	r.run(hourly("new", 1))
	r.run(hourly("new", 2))
	for range 2 {
		if began := deploy.Deployment(must(plantopic.ManifestOf(r.lifecycle()))(t)).Began["hours"]; began != 1000*hour {
			t.Errorf("the store vouches for the windows after %d, want %d", began, 1000*hour)
		}
		r.run(hourly("new", 3)) // the next rebuild lacks the same records
	}
}

func TestStricterCheckCorrectsOldWindowsWithConsent(t *testing.T) {
	slow.Extra(t)
	r := newKeyedStream(t)
	program := func(bad string, ofCheck, ofHours topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			checked := from(r.in).FilterRecord(rejecting(bad), topology.Named("check"), topology.OnError(topology.Skip()), ofCheck)
			checked.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", ofHours).Stream().
				Map(func(k topology.WindowedKey[string], n int64) (string, string) {
					return fmt.Sprint((k.Start/1000 - minute(0)) / 3600), fmt.Sprint(n)
				}).
				To(topology.NewTopic(r.rows, serde.String, serde.String, topology.Compacted()))
		})
	}
	v := topology.Version
	r.produce(r.in, row("k", "a", minute(61)), row("k", "x", minute(62)), row("k", "a", minute(301)))
	r.run(program("", v(1), v(1)))
	r.run(program("x", v(1), v(2).FromRetained()))
	r.awaitRows(r.rows, map[string]string{"1": "2", "5": "1"})
	r.run(program("x", v(2), v(3).FromRetained()))
	r.awaitRows(r.rows, map[string]string{"1": "1", "5": "1"})
}

// The only row changes all the time, so the stores can be compared only while the app is held.
func TestAddedFieldIsVerifiedBeforeTheProcessIsReady(t *testing.T) {
	slow.Test(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	old := r.start(totaling[onlyCount](r.rebuilding, "v", 1, topology.Version(1)), nil)
	r.flowUntilReady(old)

	wrong := r.start(totaling[countAndLast](r.rebuilding, "v", 2, topology.Version(1)), nil)
	r.flowUntil("the deploy is refused", func() bool { return wrong.State() == stream.Failed || wrong.Ready() == nil })
	r.expectFailure(wrong, `1 changed (field "N")`, "topology.Migrate(2", "the option topology.Version(2)")

	right := r.start(totaling[countAndTop](r.rebuilding, "v", 1, topology.Version(1)), nil)
	r.flowUntilReady(right)
	r.flowUntil("the process shows the comparison", func() bool { return len(right.Health().Rebuild.Changes) == 1 })
	old.stop()
	r.flowUntil("the new version runs", func() bool { return right.State() == stream.Running })
	r.awaitRows(r.rows, map[string]string{"all": strconv.Itoa(r.sent)})
}

func TestRebuildBehindADistinctLeavesTheTotalAlone(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.in = r.topic("single", 1)
	v := topology.Version
	program := func(distinct, hours topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			in := from(r.in)
			if distinct != nil {
				in = in.Distinct("seen", 30*time.Minute, distinct)
			}
			in.GroupByKey().Count("total").MapValues(func(n int64) string { return fmt.Sprint(n) }).To(textTopic(r.rows))
			in.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours", hours)
		})
	}
	for hour := range int64(10) {
		r.produce(r.in, row("k", "v", 1+hour*3600))
	}
	r.run(program(nil, v(1)))
	if err := r.client.DeleteRecords(t.Context(), map[client.Partition]int64{{Topic: r.in}: 3}); err != nil {
		t.Fatal(err)
	}
	r.refusal(program(v(1), v(2)), `first deploy only the new operator "seen"`)
	r.expectPlan(program(v(1), v(1)), "it can let duplicates of earlier records through for 30m0s")
	r.run(program(v(1), v(1)))
	r.run(program(v(1), v(2)))
	r.expectFailure(r.start(program(v(2).FromRetained(), v(2)), nil),
		`the same goes for store "total"`, `FromRetained() to "total" (this discards about 3 of its 10 input records)`)
	r.awaitRows(r.rows, map[string]string{"k": "10"})
}

// unavailable is a serde that can't decode anything for now.
type unavailable struct{ topology.Serde[string] }

func (unavailable) Decode([]byte) (string, error) {
	return "", topology.Temporary(errors.New("unavailable"))
}

func TestRebuildLoadsARowThatIsReplacedMeanwhile(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.in = r.topic("single", 1)
	customers := r.topicWith("customers", 1, map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "-1"})
	program := func(values topology.Serde[string], version topology.VersionOption) *topology.Plan {
		top := topology.New()
		table := top.From(topology.NewTopic(customers, serde.String, values)).ToTable("customers")
		top.From(textTopic(r.in)).JoinTable(table, concatenate).GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
		return must(top.Build())(t)
	}
	previous := program(serde.String, topology.Version(1))
	r.produce(customers, row("k", "Oslo", 1))
	r.produce(r.in, row("k", "1", 2))
	r.run(previous)

	next := topology.Version(2).FromRetained()
	loading := r.start(program(unavailable{serde.String}, next), nil)
	await.True(t, "the rebuild has begun to load the table", func() bool {
		return slices.ContainsFunc(must(rebuild.List(t.Context(), r.client, r.prefix+"app"))(t), func(id string) bool {
			return must(plantopic.ReadCommits(t.Context(), r.client, plan.RebuildApp(r.prefix+"app", id), false))(t).HasRead(customers)
		})
	})
	loading.stopped()
	r.produce(customers, row("k", "Rome", 3))
	r.run(previous)
	r.compactFirstRecord(client.Partition{Topic: customers})
	r.run(program(serde.String, next))
	r.awaitRows(r.rows, map[string]string{"k": "1Rome"})
}

func TestWindowsAreCorrectedAlthoughTheirInputExpiresDuringTheRebuild(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.in = r.topic("single", 1)
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).
				Aggregate("hours", func(_, _ string) string { return strconv.Itoa(version) }, topology.OnWindowClose(), topology.Version(version)).
				Stream().Map(func(k topology.WindowedKey[string], v string) (string, string) {
				return fmt.Sprint(k.Start / 3600_000), v
			}).
				To(topology.NewTopic(r.rows, serde.String, serde.String, topology.Compacted()))
		})
	}
	r.produce(r.in, row("k", "v", 3600), row("k", "v", 2*3600), row("k", "v", 5*3600))
	old := r.start(program(1), nil)
	r.awaitRows(r.rows, map[string]string{"1": "1", "2": "1"})
	next := r.start(program(2), nil)
	r.awaitReady(next)
	id := plan.RebuildApp(r.prefix+"app", must(rebuild.List(t.Context(), r.client, r.prefix+"app"))(t)[0])
	await.True(t, "the rebuild has read its input", func() bool {
		read := must(plantopic.ReadOffsets(t.Context(), r.client, id))(t)[client.Partition{Topic: r.in}].Offset
		return read == 3
	})
	r.deleteAllRecords(r.in)
	old.stop()
	r.awaitRows(r.rows, map[string]string{"1": "2", "2": "2"})
}
