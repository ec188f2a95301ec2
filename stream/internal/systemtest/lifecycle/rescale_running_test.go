package lifecycle_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// startCandidate starts a process that will rescale the app.
func (r *rescaleRig) startCandidate(partitions int32) (app *stream.App, stop func()) {
	r.Helper()
	r.config.Rescale = partitions
	defer func() { r.config.Rescale = 0 }()
	return r.start()
}

func (r *rescaleRig) awaitReady(app *stream.App) {
	r.Helper()
	await.True(r.T, "the process is ready", func() bool { return app.Ready() == nil })
}

func (r *rescaleRig) awaitRunning(app *stream.App) {
	r.Helper()
	await.True(r.T, "the process runs tasks", func() bool { return app.State() == stream.Running })
}

// wantPartitions checks the partition count of the app's repartition topics and current changelogs.
func (r *rescaleRig) wantPartitions(want int) {
	r.Helper()
	manifest := get(plantopic.ReadManifest(r.Context(), r.client, r.config.AppID))(r.T)
	names := slices.DeleteFunc(manifest.InternalTopics(), func(name string) bool { return !manifest.Uses(name) })
	for name, topic := range get(r.client.Topics(r.Context(), names...))(r.T) {
		if len(topic.Partitions) != want {
			r.Errorf("topic %s has %d partitions, want %d", name, len(topic.Partitions), want)
		}
	}
}

// Each kind of state changes during the copy, and records wait in the repartition topics at the handover.
func TestRescaleOfARunningApp(t *testing.T) {
	slow.Extra(t)
	for seed, name := range slices.Sorted(maps.Keys(operators)) {
		if name == "records" || (!slow.Enabled() && name != "streams") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			r := newRescaleRig(t)
			r.config.OrderDelay = time.Hour
			r.config.IdleTimeout = time.Hour
			p := newModelProgram(name, true)
			h := &inputGenerator{Rand: rand.New(rand.NewPCG(uint64(seed), 8)), now: 100}
			r.use(p.topology(r.prefix))
			r.write(h.until(400, before, 0)...)
			r.runInput(0)
			old, stopOld := r.start()
			r.awaitRunning(old)

			first, stopFirst := r.startCandidate(after)
			r.write(h.until(550, before, 0)...)
			r.awaitReady(first)
			r.write(h.until(700, before, 0)...)
			middle := h.until(850, before, 0)
			isBehind := func(e event) bool { return e.Partition == 0 }
			r.write(slices.DeleteFunc(slices.Clone(middle), isBehind)...)
			second, stopSecond := r.startCandidate(after) // the candidates now outnumber the old process
			r.awaitRunning(first)
			r.awaitRunning(second)
			r.wantPartitions(after)

			r.write(slices.DeleteFunc(middle, func(e event) bool { return !isBehind(e) })...)
			r.write(h.until(endOfInput, before, before)...)
			stopOld()
			stopFirst()
			stopSecond()
			r.verify(p.results(h.all))
		})
	}
}

// concatenate builds a program whose table joins each key's values, behind a repartition.
func (r *rescaleRig) concatenate(options ...topology.TableOption) {
	r.build(func(events, _ func() *text) *text {
		return events().Repartition("again").GroupByKey().Reduce("all", join, options...).Stream()
	})
}

// startWithRows starts the program of concatenate, and waits until each row is "a".
func (r *rescaleRig) startWithRows() (stop func()) {
	r.concatenate()
	r.write(round("events", "a", 1, before)...)
	_, stop = r.start()
	r.awaitRows(func(string) string { return "a" })
	return stop
}

// abandonCopy lets a canary copy the state, and stops it.
func (r *rescaleRig) abandonCopy() (group string) {
	canary, stop := r.startCandidate(after)
	r.awaitReady(canary)
	if unused := r.prune(); len(unused) > 0 {
		r.Errorf("a prune has deleted %q while a candidate is using it", unused)
	}
	stop()
	for _, g := range get(r.client.Groups(r.Context()))(r.T) {
		if strings.HasPrefix(g.Group, plan.RebuildApp(r.config.AppID, "")) {
			return g.Group
		}
	}
	r.Fatal("the copy has no group")
	return ""
}

func (r *rescaleRig) prune() (deleted []string) {
	return get(admin.Prune(r.Context(), r.config, admin.PruneOptions{}))(r.T).Deleted
}

// finishRescale rolls out a rescale, and checks that each row of startWithRows goes on.
func (r *rescaleRig) finishRescale(stopOld func(), rowsSoFar string) {
	r.Helper()
	next, _ := r.startCandidate(after)
	r.awaitReady(next)
	stopOld()
	r.write(round("events", "z", 9, before)...)
	r.awaitRows(func(string) string { return rowsSoFar + "z" })
	r.wantPartitions(after)
}

func TestAbandonedCopyIsResumed(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	stopOld := r.startWithRows()
	group := r.abandonCopy()
	r.wantPartitions(before)
	r.write(round("events", "b", 2, before)...)
	r.finishRescale(stopOld, "ab")

	original := r.config.AppID + "-all-changelog"
	if deleted := r.prune(); !slices.Equal(deleted, []string{original}) {
		t.Errorf("the prune has deleted %q, want only %s", deleted, original)
	}
	if manifest := get(plantopic.ReadManifest(t.Context(), r.client, r.config.AppID))(t); !manifest.Uses(group + "-all-changelog") {
		t.Errorf("the app doesn't use the first copy, but %q", manifest.InternalTopics())
	}
}

// Either fault could leave a deleted or outdated row in the copy. The test follows the error's advice.
func TestUnusableCopyStartsOver(t *testing.T) {
	slow.Test(t)
	faults := map[string]func(r *rescaleRig, group string){
		"have expired or were deleted": func(r *rescaleRig, group string) { r.must(r.client.DeleteGroups(r.Context(), group)) },
		"may have missed deletions": func(r *rescaleRig, group string) {
			offsets := get(r.client.CommittedOffsets(r.Context(), group, nil))(r.T)
			for p, o := range offsets {
				o.Metadata = strings.Replace(o.Metadata, fmt.Sprintf(`"%d-`, time.Now().Year()), `"2001-`, 1)
				offsets[p] = o
			}
			r.must(r.client.CommitOffsets(r.Context(), group, offsets))
		},
	}
	for want, fault := range faults {
		t.Run(want, func(t *testing.T) {
			r := newRescaleRig(t)
			stopOld := r.startWithRows()
			fault(r, r.abandonCopy())
			r.write(round("events", "b", 2, before)...)
			r.awaitRows(func(string) string { return "ab" })

			r.config.Rescale = after
			r.refusesToStart(want)
			if deleted := r.prune(); len(deleted) != 1 {
				t.Errorf("the prune has deleted %q, want the copy", deleted)
			}
			r.finishRescale(stopOld, "ab")
		})
	}
}

func TestRunningAppRefusesARescale(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	stopOld := r.startWithRows()
	r.config.Rescale = after + 1
	r.refusesToStart("can only be split evenly")
	r.config.Rescale = after
	r.concatenate(topology.Version(2))
	r.refusesToStart("rescale with the previous program")

	r.concatenate()
	r.finishRescale(stopOld, "a")
}

// rejectBad builds the program of concatenate, except that it sends the value "bad" to a dead-letter topic.
func (r *rescaleRig) rejectBad() (letters string) {
	letters = r.prefix + "rows"
	r.build(func(events, _ func() *text) *text {
		isValid := func(r *record) (bool, error) {
			if r.Value == "bad" {
				return false, errInterrupted
			}
			return true, nil
		}
		return events().Repartition("again").FilterRecord(isValid, topology.OnError(topology.DeadLetter(letters))).
			GroupByKey().Reduce("all", join).Stream()
	})
	return letters
}

func (r *rescaleRig) awaitLettersNamed(app *stream.App) {
	r.Helper()
	await.True(r.T, "the new process is unready, and names the letters", func() bool {
		namesLetters := func(p report.Problem) bool { return strings.Contains(p.Detail, "dead letters wait") }
		return app.Ready() != nil && slices.ContainsFunc(app.Health().Problems, namesLetters)
	})
}

// A letter would return to a task that no longer has its key's row, so the rollout waits for the operator.
func TestRescaleOfARunningAppWaitsForDeadLetters(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	letters := r.rejectBad()
	r.write(append(round("events", "bad", 1, before), round("events", "a", 2, before)...)...)
	_, stopOld := r.start()
	r.awaitRows(func(string) string { return "a" })

	next, _ := r.startCandidate(after)
	r.awaitLettersNamed(next)
	get(admin.Redrive(t.Context(), r.config, letters, admin.RedriveOptions{Discard: true}))(t)
	r.awaitReady(next)
	stopOld()
	r.write(round("events", "b", 3, before)...)
	r.awaitRows(func(string) string { return "ab" })
	r.wantPartitions(after)
}

func TestDeadLetterJustBeforeTheHandoverPostponesARescale(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	letters := r.rejectBad()
	r.write(round("events", "a", 1, before)...)
	r.start()
	_, stopOld := r.start()
	r.awaitRows(func(string) string { return "a" })
	first, _ := r.startCandidate(after)
	second, _ := r.startCandidate(after)
	r.awaitReady(first)
	r.awaitReady(second)

	r.write(append(round("events", "bad", 2, before), round("events", "b", 3, before)...)...)
	r.awaitRows(func(string) string { return "ab" })
	stopOld()
	r.awaitLettersNamed(first)
	r.awaitLettersNamed(second)
	get(admin.Redrive(t.Context(), r.config, letters, admin.RedriveOptions{Discard: true}))(t)
	r.awaitRunning(first)
	r.write(round("events", "c", 4, before)...)
	r.awaitRows(func(string) string { return "abc" })
	r.wantPartitions(after)
}

// The added topic has as few partitions as the input. Processes that start later must not try to rescale it.
func TestRequestForARescaleCanStayInLaterDeploys(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	stopOld := r.startWithRows()
	rescaled, stopRescaled := r.startCandidate(after)
	r.awaitReady(rescaled)
	stopOld()
	r.awaitRunning(rescaled)

	r.build(func(events, _ func() *text) *text {
		all := events()
		all.Repartition("added").To(r.topic("rows"))
		return all.Repartition("again").GroupByKey().Reduce("all", join).Stream()
	})
	next, _ := r.startCandidate(after)
	r.awaitReady(next)
	stopRescaled()
	r.awaitRunning(next)

	if done := get(admin.Rescale(t.Context(), r.plan, r.config, admin.RescaleOptions{Partitions: after}))(t); len(done.Topics) > 0 {
		t.Errorf("the same request has rescaled %q", done.Topics)
	}
	late, _ := r.startCandidate(after)
	r.awaitRunning(late)
}

// Suppose that a staging system shares its settings with production. A restart there must not begin a rescale.
func TestNewAppIgnoresARequestForARescale(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	r.config.Rescale = after
	r.startWithRows()
	second, _ := r.startCandidate(after)
	r.awaitRunning(second)
	r.wantPartitions(before)
}

// The process has outdated partition counts, for which a comparison would advise a reset.
func TestSupersededProcessAsksForARestartAfterARescale(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	r.config.SessionTimeout = 2 * time.Second
	r.concatenate()
	r.write(round("events", "a", 1, before)...)
	old := get(stream.New(r.plan, r.config))(t)
	ended := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	go func() { ended <- old.Run(ctx) }()
	r.awaitRows(func(string) string { return "a" })
	first, stopFirst := r.startCandidate(after)
	_, stopSecond := r.startCandidate(after)
	r.awaitRunning(first)
	stopFirst()
	stopSecond()
	r.wantError(<-ended, "was rescaled after this process had started: start the process again")

	r.start()
	r.write(round("events", "b", 2, before)...)
	r.awaitRows(func(string) string { return "ab" })
}

// The test follows the refusal's advice.
func TestRescaleOfARunningSourceThatSorts(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	orders := newScript()
	use := func(regroups bool) {
		top := topology.New()
		all := top.FromSource("orders", orders, topology.Partitions(before), topology.Disorder(time.Millisecond))
		if regroups {
			all = all.Repartition("again")
		}
		all.GroupByKey().Reduce("all", join).Stream().To(r.topic("out"))
		r.use(top)
	}
	rows := ""
	order := func(number string) {
		t.Helper()
		for _, e := range round("", "", 0, 1) {
			orders.add(emit(sourceRecord{Key: e.Key, Value: number, Time: time.Now()}))
		}
		rows += number
		r.awaitRows(func(string) string { return rows })
	}
	r.config.IdleTimeout = 100 * time.Millisecond
	use(false)
	_, stop := r.start()
	order("1")
	r.config.Rescale = after
	r.refusesToStart("put a Repartition after it")

	use(true)
	for _, partitions := range []int32{0, after} {
		next, stopNext := r.startCandidate(partitions)
		r.awaitReady(next)
		stop()
		stop = stopNext
		order(fmt.Sprint(len(rows) + 1))
	}
	r.wantPartitions(after)
}

// A rescale changes the names of the changelogs, which a rebuild, its rollback and another rescale must all cope with.
func TestChangesAroundARescaleOfARunningApp(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	stop := r.startWithRows()
	rows := "a"
	rollOut := func(version int, partitions int32) {
		t.Helper()
		r.concatenate(topology.Version(version))
		next, stopNext := r.startCandidate(partitions)
		r.awaitReady(next)
		stop()
		stop = stopNext
		letter := fmt.Sprint(len(rows))
		rows += letter
		r.write(round("events", letter, int64(1+len(rows)), before)...)
		r.awaitRows(func(string) string { return rows })
		r.wantPartitions(int(partitions))
	}
	rollOut(2, before)
	rollOut(2, after)
	rollOut(1, after)
	rollOut(1, 2*after)
	r.prune()
	rollOut(3, 2*after)
}

// A source's topics belong to the app, so they get their partitions in the same rollout.
func TestRescaleOfARunningAppWithSources(t *testing.T) {
	r := newRescaleRig(t)
	orders := newScript()
	var rows []step
	for _, e := range round("", "", 0, 1) {
		rows = append(rows, emitRow(e.Key, strings.ToUpper(e.Key)))
	}
	top := topology.New()
	customers := top.TableFromSource("customers", newScript(rows...), topology.Partitions(before))
	top.FromSource("orders", orders, topology.Partitions(before)).JoinTable(customers, join).
		GroupByKey().Reduce("all", join).Stream().To(r.topic("out"))
	r.use(top)
	order := func(number string) {
		for _, e := range round("", "", 0, 1) {
			orders.add(emit(sourceRecord{Key: e.Key, Value: number, Time: time.Now()}))
		}
	}
	order("1")
	_, stopOld := r.start()
	r.awaitRows(func(key string) string { return "1" + strings.ToUpper(key) })

	next, _ := r.startCandidate(after)
	r.awaitReady(next)
	order("2")
	stopOld()
	order("3")
	r.awaitRows(func(key string) string { return strings.ReplaceAll("1*2*3*", "*", strings.ToUpper(key)) })
	r.wantPartitions(after)
}

// rescaleByRollout replaces the serving process by one with more partitions, and returns the output's longest gap.
func (r *tableRig) rescaleByRollout(serving *tableProcess, cfg stream.Config) (next *tableProcess, gap time.Duration) {
	gap = r.longestGap(func() {
		next = r.start(1, cfg)
		r.await("the new process is ready", func() bool { return next.Ready() == nil })
		serving.stop()
		r.await("all of the new tasks run", func() bool {
			tasks := next.Health().Tasks
			return len(tasks) == 1+int(cfg.Rescale) && !slices.ContainsFunc(tasks, func(t report.TaskHealth) bool { return !t.Running })
		})
	})
	return next, gap
}

func TestPauseOfARescaleRestoresNothing(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const rows = 100_000
	r := newTableRig(t, rows, brokertest.InMemoryDisk())
	r.regroups = true
	old := r.start(1, stream.Config{})
	r.awaitTable(old)
	var restored atomic.Int64
	r.rescaleByRollout(old, stream.Config{Rescale: 4, OnRestore: func(p report.RestoreProgress) { restored.Store(max(restored.Load(), p.Total)) }})
	if restored.Load() > rows/20 {
		t.Errorf("a task has restored %d offsets during the pause", restored.Load())
	}
}

// awaitTable waits until the output includes all of the input so far.
func (r *tableRig) awaitTable(p *tableProcess) {
	r.Helper()
	end, _ := get(kadm.NewClient(r.producer).ListEndOffsets(r.Context(), "in"))(r).Lookup("in", 0)
	r.await("the table has all rows", func() bool {
		soon, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		return p.Await(soon, stream.Position{Topic: "in", Offset: end.Offset}) == nil
	})
}

// BenchmarkRescalePause measures the output's longest pause while a table behind a GroupBy goes from one partition to four,
// and then doubles in each further round. Run it with -benchtime 3x; the large size takes minutes, and -short skips it.
func BenchmarkRescalePause(b *testing.B) {
	for _, rows := range []int{1_000_000, 20_000_000} {
		b.Run(fmt.Sprint("rows=", rows), func(b *testing.B) {
			if testing.Short() && rows > 1_000_000 {
				b.Skip("it takes minutes")
			}
			r := newTableRig(b, rows, productionDefaults)
			r.regroups = true
			serving := r.start(1, stream.Config{})
			r.awaitTable(serving)
			var gaps []time.Duration
			for partitions := int32(4); b.Loop(); partitions *= 2 {
				began := time.Now()
				next, gap := r.rescaleByRollout(serving, stream.Config{Rescale: partitions})
				b.Logf("%d partitions: gap %v in %v", partitions, gap, time.Since(began))
				serving = next
				gaps = append(gaps, gap)
			}
			b.ReportMetric(slices.Max(gaps).Seconds()*1000, "pause-ms")
		})
	}
}
