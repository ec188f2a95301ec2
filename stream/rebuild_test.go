package stream_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// rebuilding is an app that reads in, and writes a table to rows and a stream to events.
type rebuilding struct {
	*cluster
	in, rows, events string
	// seen counts the records of each output that expect has checked.
	seen map[string]int
	// next is the offset after those records. It doesn't follow from their number, because outputs may be compacted.
	next map[string]int64
}

func newRebuilding(t *testing.T) *rebuilding {
	t.Parallel()
	c := newCluster(t)
	return &rebuilding{c, c.topic("in", 2), c.topic("rows", 1), c.topic("events", 1), map[string]int{}, map[string]int64{}}
}

func concatenate(all, next string) string { return all + next }

// concatenating returns a program that concatenates each key's values, except for those in skipped.
func (r *rebuilding) concatenating(version int, skipped string) *topology.Plan {
	return planOf(r.t, func(from func(string) texts) {
		in := from(r.in)
		in.To(textTopic(r.events))
		in.Filter(func(v string) bool { return !strings.Contains(skipped, v) }, topology.Version(version)).
			GroupByKey().Reduce("all", concatenate).To(textTopic(r.rows))
	})
}

// finish lets a process finish its input, and stops it.
func (r *rebuilding) finish(app *running) {
	r.t.Helper()
	app.reach(stream.Running)
	if err := app.EndInput(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	app.stopped()
}

func (r *rebuilding) run(p *topology.Plan) {
	r.t.Helper()
	r.finish(r.start(p, nil))
}

// written returns the final records that an output has received since the last call, sorted and in the form key=value.
func (r *rebuilding) written(topic string) (records []string) {
	err := r.client.ReadCommitted(r.t.Context(), client.Partition{Topic: topic}, r.next[topic], client.LatestOffset, func(record *plan.Record) error {
		r.next[topic] = record.Offset + 1
		if !slices.ContainsFunc(record.Headers, func(h plan.Header) bool { return h.Key == plan.HeaderProvisional }) {
			records = append(records, fmt.Sprintf("%s=%s", record.Key, record.Value))
		}
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.seen[topic] += len(records)
	slices.Sort(records)
	return records
}

func (r *rebuilding) expect(topic, want string) {
	r.t.Helper()
	if got := strings.Join(r.written(topic), " "); got != want {
		r.t.Fatalf("topic %s has received %q, want %q", topic, got, want)
	}
}

// rebuildTopics returns the topics whose names come from a rebuild.
func (r *rebuilding) rebuildTopics() []string {
	return slices.DeleteFunc(must(r.client.TopicNames(r.t.Context()))(r.t), func(name string) bool {
		return !strings.HasPrefix(name, plan.RebuildApp(r.prefix+"app", ""))
	})
}

func (r *rebuilding) awaitReady(app *running) {
	r.t.Helper()
	await.True(r.t, "the process is ready", func() bool { return app.Ready() == nil })
}

func TestRebuildWritesOnlyDifferences(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("same", "a", 1), row("changed", "a", 2), row("changed", "x", 3), row("removed", "x", 4), row("added", "y", 5))
	r.run(r.concatenating(1, "y"))
	r.written(r.rows)
	r.written(r.events)

	compared := must(admin.ComparePlan(t.Context(), r.concatenating(2, "x"), r.appConfig()))(t)
	if !compared.Compatible() || !strings.Contains(compared.String(), "rebuild  all  version changed; reads 5 records") || len(r.rebuildTopics()) > 0 {
		t.Fatalf("the comparison has created %v, and says:\n%v", r.rebuildTopics(), compared)
	}
	r.produce(r.in, row("unread", "a", 6))
	app := r.start(r.concatenating(2, "x"), nil)
	await.True(t, "only the adopted changelog is left", func() bool { return app.State() == stream.Running && len(r.rebuildTopics()) == 1 })
	r.finish(app)
	r.expect(r.rows, "added=y changed=a removed= unread=a")
	r.expect(r.events, "unread=a")

	pruned := must(admin.Prune(t.Context(), r.appConfig(), admin.PruneOptions{IncludeRecent: true}))(t)
	if want := []string{r.prefix + "app-all-changelog"}; !slices.Equal(pruned.Deleted, want) {
		t.Fatalf("the prune has deleted %v, want %v", pruned.Deleted, want)
	}
	r.produce(r.in, row("changed", "b", 7))
	r.run(r.concatenating(2, "x"))
	r.expect(r.rows, "changed=ab")

	r.run(r.concatenating(1, "y")) // a rollback
	r.expect(r.rows, "added= changed=axb removed=x")
}

// The keys move to other partitions, and the aggregate depends on the order of its records.
func TestRollingRebuildUnderLoad(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	var peeked atomic.Int64
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			in := from(r.in).Peek(func(string) { peeked.Add(1) })
			in.To(textTopic(r.events))
			in.GroupBy("by-digit", func(v string) string { return v[len(v)-1:] }).
				Aggregate("all", func(all, v string) string { return fmt.Sprint(all, " ", version, ":", v) }, topology.Version(version)).
				To(textTopic(r.rows))
		})
	}
	want := map[string]string{}
	records := 0
	writeUntil := func(what string, done func() bool) {
		await.True(t, what, func() bool {
			records++
			v := strconv.Itoa(records)
			want[v[len(v)-1:]] += " 2:" + v
			r.produce(r.in, row(v, v, int64(records)))
			return done()
		})
	}
	old := []*running{r.start(program(1), nil), r.start(program(1), nil)}
	writeUntil("the first version has a past", func() bool { return peeked.Load() >= 30 && old[0].Ready() == nil && old[1].Ready() == nil })
	var next *running
	for _, leaving := range old {
		next = r.start(program(2), nil)
		writeUntil("the next process is ready", func() bool { return next.Ready() == nil })
		leaving.stop()
		writeUntil("the old process has stopped", func() bool { return leaving.State() == stream.Stopped })
	}
	writeUntil("the second version runs", func() bool { return next.State() == stream.Running })
	r.awaitRows(r.rows, want)
	if events := r.written(r.events); len(events) != records {
		t.Errorf("the stream has %d records, want %d", len(events), records)
	}
}

func TestRebuildResumesAndLeavesTheServingVersionAlone(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	var peeked, firstRebuilt atomic.Int64
	blocked := make(chan struct{})
	unblock := sync.OnceFunc(func() { close(blocked) })
	defer unblock()
	program := func(version int, f func(string) string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).Peek(func(string) { peeked.Add(1) }).MapValues(f, topology.Version(version)).
				GroupByKey().Reduce("all", concatenate).To(textTopic(r.rows))
		})
	}
	second := program(2, func(v string) string {
		if v == "a" {
			firstRebuilt.Add(1)
		}
		<-blocked
		return strings.ToUpper(v)
	})
	r.produce(r.in, row("k", "a", 1))
	old := r.start(program(1, strings.ToLower), nil)
	r.awaitRows(r.rows, map[string]string{"k": "a"})

	dir := t.TempDir()
	onDisk := func(cfg *stream.Config) { cfg.StateDir = dir }
	canary := r.start(second, onDisk)
	await.True(t, "the rebuild runs", func() bool { return firstRebuilt.Load() > 0 })
	r.produce(r.in, row("k", "b", 2))
	r.awaitRows(r.rows, map[string]string{"k": "ab"})
	if canary.Ready() == nil {
		t.Fatal("the process is ready although its rebuild is behind")
	}
	unblock()
	r.awaitReady(canary)
	canary.kill()
	_ = canary.wait() // it was killed
	r.produce(r.in, row("k", "c", 3))
	r.awaitRows(r.rows, map[string]string{"k": "abc"})
	old.stopped()

	r.written(r.rows)
	peeked.Store(0)
	firstRebuilt.Store(0)
	r.finish(r.start(second, onDisk))
	r.expect(r.rows, "k=ABC")
	if peeked.Load() > 0 || firstRebuilt.Load() > 0 {
		t.Errorf("Peek has run %d times, and the first record was rebuilt again %d times", peeked.Load(), firstRebuilt.Load())
	}
}

func TestCorrectionsSurviveAKill(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	const keys = 1000 // more than one chunk of a scan
	var want []string
	records := keyed(0, keys)
	for i := range records {
		records[i].Value = []byte{"axy"[i%3]}
		if i%3 > 0 {
			want = append(want, fmt.Sprintf("%d=%s", i, strings.Trim(string(records[i].Value), "x")))
		}
	}
	slices.Sort(want)
	r.produce(r.in, records...)
	r.run(r.concatenating(1, "y"))
	r.written(r.rows)

	dir := t.TempDir()
	onDisk := func(cfg *stream.Config) { cfg.StateDir = dir }
	app := r.start(r.concatenating(2, "x"), onDisk)
	app.atStep.Store(new(func(step string) {
		if step == "after offsets" {
			app.cutOff()
		}
	}))
	await.True(t, "the first commit is cut off", app.cut.Load)
	app.kill()
	_ = app.wait() // it was killed
	if pruned := must(admin.Prune(t.Context(), r.appConfig(), admin.PruneOptions{IncludeRecent: true}))(t); len(pruned.Deleted) > 0 {
		t.Fatalf("the prune has deleted %v, which the corrections need", pruned.Deleted)
	}
	r.finish(r.start(r.concatenating(2, "x"), onDisk))
	r.expect(r.rows, strings.Join(want, " "))
}

func TestVersionBeforeAnOutputWritesAllRows(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version int, f func(string) string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).ToTable("table").MapValues(f, topology.Version(version)).To(textTopic(r.rows))
		})
	}
	r.produce(r.in, row("k", "a", 1), row("l", "b", 2))
	r.run(program(1, strings.ToLower))
	r.expect(r.rows, "k=a l=b")
	r.run(program(2, strings.ToUpper))
	r.expect(r.rows, "k=A l=B")
	if topics := r.rebuildTopics(); len(topics) > 0 {
		t.Errorf("the unchanged store was rebuilt into %v", topics)
	}
}

// lookingUp returns a program that looks up the customer of each record, and concatenates the matches.
func lookingUp[Customer any](r *rebuilding, customers, table string, options ...topology.TableOption) *topology.Plan {
	top := topology.New()
	rows := top.From(topology.NewTopic(customers, serde.String, serde.JSON[Customer]())).ToTable(table, options...)
	joined := top.From(textTopic(r.in)).JoinTable(rows, func(_ string, c Customer) string { return fmt.Sprint(c) })
	joined.GroupByKey().Reduce("matches", concatenate).To(textTopic(r.rows))
	return must(top.Build())(r.t)
}

func TestTableOfATopicIsRebuiltWithoutAVersion(t *testing.T) {
	slow.Extra(t)
	type before struct{ Name string }
	type after struct{ Name, City string }
	for _, table := range []string{"customers", "renamed"} {
		t.Run(table, func(t *testing.T) {
			r := newRebuilding(t)
			customers := r.topicWith("customers", 2, map[string]string{"cleanup.policy": "compact"})
			r.produce(customers, row("k", `{"Name":"Ann","City":"Oslo"}`, 1))
			r.produce(r.in, row("k", "order", 2))
			r.run(lookingUp[before](r, customers, "customers"))
			r.produce(r.in, row("k", "order", 3))
			r.run(lookingUp[after](r, customers, table))
			r.expect(r.rows, "k={Ann} k={Ann}{Ann Oslo}") // the earlier lookup isn't repeated
		})
	}
}

func TestWaysOutIfTheInputIsIncomplete(t *testing.T) {
	slow.Extra(t)
	for advice, test := range map[string]struct {
		version topology.VersionOption
		want    string
	}{
		"to apply the change only to new records": {topology.Version(1), "abC"},
		"topology.Version(2).FromRetained()":      {topology.Version(2).FromRetained(), "BC"},
		"topology.Version(2).FromNow()":           {topology.Version(2).FromNow(), "C"},
	} {
		t.Run(test.want, func(t *testing.T) {
			r := newRebuilding(t)
			program := func(f func(string) string, version topology.VersionOption) *topology.Plan {
				return planOf(t, func(from func(string) texts) {
					from(r.in).MapValues(f).GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
				})
			}
			r.produce(r.in, row("0", "a", 1), row("0", "b", 2))
			r.run(program(strings.ToLower, topology.Version(1)))
			r.expire(1)
			r.refusal(program(strings.ToUpper, topology.Version(2)), advice)
			if topics := r.rebuildTopics(); len(topics) > 0 {
				t.Fatalf("the refused deploy has created %v", topics)
			}
			r.produce(r.in, row("0", "c", 3))
			r.run(program(strings.ToUpper, test.version))
			r.produce(r.in, row("0", "d", 4))
			r.run(program(strings.ToUpper, test.version))
			r.awaitRows(r.rows, map[string]string{"0": test.want + "D"})

			// The choice has expired, so it doesn't cover a further change.
			r.refusal(planOf(t, func(from func(string) texts) { from(r.in).GroupByKey().Count("all", test.version) }), "has lost its oldest records")
		})
	}
}

func TestRenamedTableCorrectsItsOutput(t *testing.T) {
	r := newRebuilding(t)
	r.produce(r.in, row("same", "a", 1), row("removed", "x", 2))
	r.run(planOf(t, func(from func(string) texts) {
		from(r.in).GroupByKey().Reduce("former", concatenate).To(textTopic(r.rows))
	}))
	r.written(r.rows)
	r.run(r.concatenating(1, "x"))
	r.expect(r.rows, "removed=")
}

func TestFilterBeforeAnOutputDeletesRows(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("same", "a", 1), row("removed", "x", 2))
	r.run(planOf(t, func(from func(string) texts) { from(r.in).ToTable("table").To(textTopic(r.rows)) }))
	r.written(r.rows)
	r.run(planOf(t, func(from func(string) texts) {
		from(r.in).ToTable("table").Filter(func(v string) bool { return v != "x" }).To(textTopic(r.rows))
	}))
	r.expect(r.rows, "removed= same=a")
}

func TestFirstStoreOfAnAppIncludesThePast(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("k", "a", 1), row("k", "b", 2))
	r.run(planOf(t, func(from func(string) texts) { from(r.in).To(textTopic(r.events)) }))
	r.expectPlan(r.concatenating(1, "x"), "rebuild  all  new")
	r.run(r.concatenating(1, "x"))
	r.expect(r.rows, "k=ab")
	r.expect(r.events, "k=a k=b")
}

func TestRebuildIfTheInputsDoNotExplainAStore(t *testing.T) {
	slow.Test(t)
	t.Run("removed input", func(t *testing.T) {
		r := newRebuilding(t)
		former := r.topic("former", 2)
		r.produce(former, row("k", "a", 1))
		r.run(planOf(t, func(from func(string) texts) {
			from(r.in).Merge(from(former)).GroupByKey().Reduce("all", concatenate).To(textTopic(r.rows))
		}))
		r.run(r.concatenating(1, "y"))
		r.expectPlan(r.concatenating(2, "y"), "without the removed topic "+former)
		r.run(r.concatenating(2, "y"))
		r.expect(r.rows, "k= k=a")
	})
	t.Run("recreated input", func(t *testing.T) {
		r := newRebuilding(t)
		r.produce(r.in, row("k", "a", 1))
		r.run(r.concatenating(1, "y"))
		r.deleted(r.in)
		r.topic("in", 2)
		r.refusal(r.concatenating(2, "y"), "the recreated topic "+r.in)
		r.run(r.concatenating(1, "y"))
		r.refusal(r.concatenating(2, "y"), "the recreated topic "+r.in)
	})
	t.Run("store that began late", func(t *testing.T) {
		r := newRebuilding(t)
		program := func(upstream topology.VersionOption, downstream int) *topology.Plan {
			return planOf(t, func(from func(string) texts) {
				from(r.in).GroupByKey().Reduce("late", concatenate, upstream).
					Stream().ToTable("copy", topology.Version(downstream)).To(textTopic(r.rows))
			})
		}
		r.produce(r.in, row("k", "a", 1))
		r.run(planOf(t, func(from func(string) texts) { from(r.in).To(textTopic(r.events)) }))
		r.produce(r.in, row("k", "b", 2))
		r.run(program(topology.Version(1).FromNow(), 1))
		r.refusal(program(topology.Version(1).FromNow(), 2), "to rebuild that store too")
		r.run(program(topology.Version(2), 2))
		r.expect(r.rows, "k=ab k=b")
	})
}

func TestRebuildFailsBeforeItIsReadyIfInputExpires(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	reached, expired := make(chan struct{}), make(chan struct{})
	wait := sync.OnceFunc(func() { close(reached); <-expired })
	program := func(version int, before func()) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).MapValues(func(v string) string { before(); return "" }, topology.Version(version)).ToTable("table")
		})
	}
	const records = 32 // more than the rebuild fetches ahead
	for range records {
		value := make([]byte, 256<<10)
		rand.Read(value)
		r.produce(r.in, row("k", string(value), 1))
	}
	r.run(program(1, func() {}))
	r.start(program(1, func() {}), nil).reach(stream.Running)
	next := r.start(program(2, wait), nil)
	<-reached
	first := client.Partition{Topic: r.in, Partition: client.PartitionOf([]byte("k"), 2)}
	err := r.client.DeleteRecords(t.Context(), map[client.Partition]int64{first: records})
	close(expired)
	if err != nil {
		t.Fatal(err)
	}
	if err := next.wait(); !strings.Contains(fmt.Sprint(err), "before they were read again") {
		t.Fatalf("the process has ended with %v", err)
	}
}

func TestNewStoreIncludesThePast(t *testing.T) {
	r := newRebuilding(t)
	program := func(withAggregate bool) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			grouped := from(r.in).GroupByKey()
			grouped.Count("kept")
			if withAggregate {
				grouped.Reduce("all", concatenate).To(textTopic(r.rows))
			}
		})
	}
	r.produce(r.in, row("k", "a", 1), row("k", "b", 2))
	r.run(program(false))
	r.run(program(true))
	r.expect(r.rows, "k=ab")
}

func TestNextRebuildRemovesAnAbandonedOne(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("k", "a", 1))
	old := r.start(r.concatenating(1, "x"), nil)
	r.awaitRows(r.rows, map[string]string{"k": "a"})
	canary := r.start(r.concatenating(2, "x"), nil)
	r.awaitReady(canary)
	canary.stopped()
	old.stopped()
	r.start(r.concatenating(3, "x"), nil).reach(stream.Running)
	await.True(t, "only the adopted changelog is left", func() bool { return len(r.rebuildTopics()) == 1 })
}

func TestResetOfARebuildAbandonsIt(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("k", "a", 1))
	r.start(r.concatenating(1, "x"), nil)
	r.awaitRows(r.rows, map[string]string{"k": "a"})
	canary := r.start(r.concatenating(2, "y"), nil)
	r.awaitReady(canary)
	canary.stopped()

	cfg := r.appConfig()
	cfg.AppID = strings.TrimSuffix(slices.Min(r.rebuildTopics()), "-all-changelog")
	cfg.AcceptLostRecords = true
	must(admin.Reset(t.Context(), cfg, admin.ResetOptions{}))(t)
	if err := r.client.DeleteGroups(t.Context(), cfg.AppID); err != nil {
		t.Fatal(err)
	}
	if topics := r.rebuildTopics(); len(topics) > 0 {
		t.Errorf("the reset has left %v", topics)
	}
	r.produce(r.in, row("k", "y", 2))
	r.awaitRows(r.rows, map[string]string{"k": "ay"})
}

func TestMigrationFillsInAFieldIfATableCannotBeRebuilt(t *testing.T) {
	slow.Extra(t)
	type before struct{ Name string }
	type after struct{ Name, City string }
	r := newRebuilding(t)
	customers := r.topic("customers", 2)
	r.produce(customers, row("k", `{"Name":"Ann","City":"Oslo"}`, 1))
	r.run(lookingUp[before](r, customers, "customers"))
	first := client.Partition{Topic: customers, Partition: client.PartitionOf([]byte("k"), 2)}
	if err := r.client.DeleteRecords(t.Context(), map[client.Partition]int64{first: 1}); err != nil {
		t.Fatal(err)
	}
	r.refusal(lookingUp[after](r, customers, "customers"), "add topology.Migrate(2, ")

	r.produce(r.in, row("k", "order", 2))
	addCity := topology.Migrate(2, func(c before) after { return after{c.Name, "unknown"} })
	r.run(lookingUp[after](r, customers, "customers", addCity))
	r.expect(r.rows, "k={Ann unknown}")
}

func TestFunctionMovesAcrossATable(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	exclaim := func(v string) string { return v + "!" }
	r.produce(r.in, row("k", "a", 1))
	r.run(planOf(t, func(from func(string) texts) { from(r.in).MapValues(exclaim).ToTable("table").To(textTopic(r.rows)) }))
	r.run(planOf(t, func(from func(string) texts) { from(r.in).ToTable("table").MapValues(exclaim).To(textTopic(r.rows)) }))
	if got := slices.Compact(r.written(r.rows)); !slices.Equal(got, []string{"k=a!"}) {
		t.Errorf("the output has received %q", got)
	}
}

func TestCorrectionsPassSuppress(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version int, f func(string) string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).MapValues(f, topology.Version(version)).ToTable("table").
				Suppress("calm", topology.UntilTimeLimit(time.Minute)).To(textTopic(r.rows))
		})
	}
	r.produce(r.in, row("emitted", "a", 1), row("waiting", "b", 1000))
	r.run(program(1, strings.ToLower))
	r.expect(r.rows, "emitted=a")
	r.produce(r.in, row("last", "c", 2000))
	r.run(program(2, strings.ToUpper))
	r.expect(r.rows, "emitted=A waiting=B")
}

func TestRebuildReplacesAStuckRepartition(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(grouping string, f func(all, next string) string) *topology.Plan {
		top := topology.New()
		top.From(textTopic(r.in)).GroupBy(grouping, everything).Aggregate("all", f).To(textTopic(r.rows))
		return must(top.Build())(t)
	}
	r.produce(r.in, row("k", "a", 1))
	stuck := r.start(program("first", func(string, string) string { panic("a bug") }), func(cfg *stream.Config) {
		cfg.RestartTask = func(report.TaskFailure) bool { return false }
	})
	if stuck.wait() == nil {
		t.Fatal("the first program hasn't failed")
	}
	r.run(program("second", concatenate))
	r.expect(r.rows, "all=a")
}

func TestReAddedStoreDoesNotEmptyItsOutput(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("0", "a", 1), row("0", "b", 2))
	r.run(r.concatenating(1, "x"))
	r.expire(1)
	without := topology.New()
	without.From(textTopic(r.in)).To(textTopic(r.events))
	without.Dropped("all")
	r.produce(r.in, row("0", "c", 3))
	r.run(must(without.Build())(t))
	edited := r.lettersIn(topology.Version(1))
	r.refusal(edited, `topology.Version(1).FromRetained() to "all"`)
	r.run(planOf(t, func(from func(string) texts) {
		from(r.in).GroupByKey().Reduce("all", concatenate, topology.Version(1).FromRetained()).To(textTopic(r.rows))
	}))
	r.awaitRows(r.rows, map[string]string{"0": "bc"})
}

func TestAggregateOfAKeptTableIsNotRebuiltFromAPart(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).ToTable("kept").GroupRows("all", func(_, v string) (string, string) { return "all", v }).
				Count("rows", version).MapValues(func(n int64) string { return fmt.Sprint(n) }).To(textTopic(r.rows))
		})
	}
	r.eachMinute(0, 3)
	r.run(program(topology.Version(1)))
	r.expire(1)
	r.eachMinute(3, 4)
	r.run(program(topology.Version(2).FromRetained()))
	r.awaitRows(r.rows, map[string]string{"all": "4"})
}

func TestLostPlanDoesNotReviveAReplacedStore(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("k", "a", 1), row("k", "x", 2))
	r.run(r.concatenating(1, "y"))
	r.run(r.concatenating(2, "x"))
	r.deleted(plan.ManifestTopicName(r.prefix + "app"))
	r.refusal(r.concatenating(2, "x"), "leat app reset")
	r.deleted(r.prefix + "app-all-changelog")
	must(admin.Reset(t.Context(), r.appConfig(), admin.ResetOptions{}))(t)
	r.produce(r.in, row("k", "b", 3))
	r.run(r.concatenating(2, "x"))
	if got := r.written(r.rows); !slices.Contains(got, "k=ab") {
		t.Errorf("the output has received %q", got)
	}
}

// The store's tasks read only a new repartition topic, so they have no checkpoint when the process is killed.
func TestNewOutputOfARebuiltStoreSurvivesAKill(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.produce(r.in, row("k", "a", 1))
	r.run(planOf(t, func(from func(string) texts) { from(r.in).To(textTopic(r.events)) }))
	next := planOf(t, func(from func(string) texts) {
		from(r.in).GroupBy("one", everything).Reduce("all", concatenate).To(textTopic(r.rows))
	})
	dir := t.TempDir()
	onDisk := func(cfg *stream.Config) { cfg.StateDir = dir }
	app := r.start(next, onDisk)
	app.atStep.Store(new(func(step string) {
		if step == "after offsets" {
			app.cutOff()
		}
	}))
	await.True(t, "the first commit is cut off", app.cut.Load)
	app.kill()
	_ = app.wait() // it was killed
	r.finish(r.start(next, onDisk))
	r.expect(r.rows, "all=a")
}
