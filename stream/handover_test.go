package stream_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// rollout is an app whose input keeps flowing while its versions come and go. Each version sums up its own number for
// every record, so a total shows both which version has computed it and whether a record was lost or repeated.
type rollout struct {
	*rebuilding
	sent int
	// onRecord is called by each version's aggregate, unless it is nil.
	onRecord func(version int)
}

func (r *rollout) version(number int) *topology.Plan {
	add := func(total int, _ string) int {
		if r.onRecord != nil {
			r.onRecord(number)
		}
		return total + number
	}
	return planOf(r.t, func(from func(string) texts) {
		in := from(r.in)
		in.To(textTopic(r.events))
		in.GroupBy("by-nothing", func(string) string { return "all" }).
			Aggregate("total", add, topology.Version(number)).
			MapValues(strconv.Itoa).To(textTopic(r.rows))
	})
}

func (r *rollout) startVersion(number int) *running { return r.start(r.version(number), nil) }

func (r *rollout) flowUntil(what string, done func() bool) {
	r.t.Helper()
	await.True(r.t, what, func() bool {
		r.sent++
		r.produce(r.in, row(strconv.Itoa(r.sent), "v", int64(r.sent)))
		return done()
	})
}

func (r *rollout) flowUntilReady(apps ...*running) {
	r.t.Helper()
	r.flowUntil("the processes are ready", func() bool {
		return !slices.ContainsFunc(apps, func(app *running) bool { return app.Ready() != nil })
	})
}

// expectServing checks that a version processes the next record, and has counted every record once.
func (r *rollout) expectServing(number int) {
	r.t.Helper()
	r.flowUntil("one more record is written", func() bool { return true })
	r.awaitRows(r.rows, map[string]string{"all": strconv.Itoa(number * r.sent)})
	r.written(r.events)
	if r.seen[r.events] != r.sent {
		r.t.Fatalf("the stream has %d records, want %d", r.seen[r.events], r.sent)
	}
}

func (c *cluster) lifecycle() transition.Record {
	return must(plantopic.NewLog(c.client, c.prefix+"app").Read(c.t.Context()))(c.t)
}

// explainsWait reports whether the problem other-version has some words in its detail.
func (r *running) explainsWait(words string) bool {
	return slices.ContainsFunc(r.Health().Problems, func(p report.Problem) bool {
		return p.Kind == "other-version" && strings.Contains(p.Detail, words)
	})
}

func TestOnlyAMajorityTakesOver(t *testing.T) {
	slow.Test(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	old := []*running{r.startVersion(1), r.startVersion(1)}
	r.flowUntilReady(old...)
	before := r.lifecycle()
	next := []*running{r.startVersion(2), r.startVersion(2)}
	r.flowUntilReady(next...)
	r.expectServing(1)
	if now := r.lifecycle(); now.Revision != before.Revision {
		t.Fatalf("as many candidates as serving processes have begun %+v", now.Operation)
	}

	old[0].stop()
	r.flowUntil("the other old process is superseded", func() bool { return old[1].Health().WaitsForOthers })
	r.expectServing(2)
	if tasks := old[1].Health().Tasks; len(tasks) > 0 || old[1].Live() != nil {
		t.Errorf("the superseded process has %d tasks, and its liveness is %v", len(tasks), old[1].Live())
	}

	old[1].stopped()
	r.flowUntilReady(r.startVersion(1)) // an old pod restarts
	r.expectServing(2)
}

func TestOldVersionContinuesIfItsSuccessorDies(t *testing.T) {
	slow.Test(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	old := r.startVersion(1)
	r.flowUntilReady(old)
	r.expectServing(1)
	var isAboutToCommit atomic.Bool
	thawed, thaw := context.WithCancel(t.Context())
	defer thaw()
	freezes := onLog("the rebuild is complete", func() {
		isAboutToCommit.Store(true)
		<-thawed.Done()
	})
	next := []*running{r.start(r.version(2), freezes), r.start(r.version(2), freezes)}
	r.flowUntil("a new process is about to commit", isAboutToCommit.Load)
	for _, app := range next {
		app.cutOff()
		sealed.Open(app).RefusePeers()
	}
	r.expectServing(1)

	// The frozen process wakes up with a manifest that is outdated by now, and has to begin again.
	for _, app := range next {
		app.cut.Store(false)
	}
	thaw()
	r.flowUntil("a new process reports the failed attempt", func() bool {
		return slices.ContainsFunc(next, func(app *running) bool { return app.explainsWait("abandoned") && app.Ready() != nil })
	})
	r.flowUntil("the old process is superseded", func() bool { return old.Health().WaitsForOthers })
	r.expectServing(2)
}

func TestOldVersionContinuesAfterALateRefusal(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.in = r.topic("requests", 1)
	answered, answer := context.WithCancel(t.Context())
	defer answer()
	call := func(ctx context.Context, record *topology.Record[string, string]) (string, error) {
		if record.Key == "slow" {
			select {
			case <-answered.Done():
			case <-ctx.Done():
				return "", ctx.Err()
			}
		}
		return "called", nil
	}
	old := r.start(planOf(t, func(from func(string) texts) { from(r.in).MapValuesAsync("call", call).To(textTopic(r.rows)) }), nil)
	r.produce(r.in, row("slow", "v", 1))
	r.awaitOffset(r.in, 1)

	withoutCall := planOf(t, func(from func(string) texts) { from(r.in).To(textTopic(r.rows)) })
	impatient := func(cfg *stream.Config) { sealed.Edit(cfg).StopTimeout = time.Second }
	next := []*running{r.start(withoutCall, impatient), r.start(withoutCall, impatient)}
	hasFailed := func(app *running) bool { return app.State() == stream.Failed }
	await.True(t, "the deploy is refused", func() bool { return slices.ContainsFunc(next, hasFailed) })
	if err := next[slices.IndexFunc(next, hasFailed)].wait(); !errors.As(err, new(*report.PlanError)) {
		t.Fatalf("the new version has ended with %v", err)
	}
	answer()
	r.produce(r.in, row("later", "v", 2))
	r.awaitRows(r.rows, map[string]string{"slow": "called", "later": "called"})
	old.reach(stream.Running)
}

func TestProcessWithABrokenRebuildIsNotPrepared(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	t.Run("it panics", func(t *testing.T) {
		breakRebuild(t, "rebuild is failing", func(context.Context) { panic("this version is broken") })
	})
	t.Run("it hangs", func(t *testing.T) {
		slow.Test(t)
		breakRebuild(t, "has fallen behind", func(broken context.Context) { <-broken.Done() })
	})
}

// breakRebuild lets a prepared version call fault for each record, until the fault's context ends.
func breakRebuild(t *testing.T, explanation string, fault func(broken context.Context)) {
	broken, repair := context.WithCancel(t.Context())
	defer repair()
	var isBroken atomic.Bool
	r := &rollout{rebuilding: newRebuilding(t), onRecord: func(version int) {
		if version == 2 && isBroken.Load() && broken.Err() == nil {
			fault(broken)
		}
	}}
	old := r.startVersion(1)
	r.expectServing(1)
	next := r.startVersion(2)
	r.flowUntilReady(next)
	awaitRole := func(role status.Role) {
		t.Helper()
		r.flowUntil("the new process is "+string(role), func() bool {
			group := must(r.client.DescribeGroup(t.Context(), r.prefix+"app"))(t)
			return slices.ContainsFunc(group.Members, func(m client.GroupMember) bool { return status.ProcessOf(group.Group, m).Role == role })
		})
	}

	isBroken.Store(true)
	r.expectServing(1)
	r.flowUntil("the new process is unready", func() bool { return next.Ready() != nil && next.explainsWait(explanation) })
	awaitRole(status.Preparing)
	r.expectServing(1)

	repair()
	awaitRole(status.Prepared)
	r.flowUntilReady(next)
	old.stopped()
	r.expectServing(2)
}

func TestProcessIsNotPreparedOnceTheOldVersionCannotDrain(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	var isReleased atomic.Bool
	old := r.start(planOf(t, func(from func(string) texts) {
		from(r.in).Repartition("removed").Peek(func(string) {
			if !isReleased.Load() {
				panic("this version is stuck")
			}
		}).To(textTopic(r.rows))
	}), func(cfg *stream.Config) { cfg.RestartTask = stream.RestartFor(time.Hour) })
	r.awaitReady(old)
	next := r.startWaiting(planOf(t, func(from func(string) texts) { from(r.in).To(textTopic(r.rows)) }))

	r.produce(r.in, row("k", "v", 1))
	await.True(t, "the new process is unready", func() bool { return next.Ready() != nil && next.explainsWait("only the previous version") })
	isReleased.Store(true)
	r.awaitReady(next)
	old.stopped()
	next.reach(stream.Running)
	r.expect(r.rows, "k=v")
}

func TestCanaryLetsCrashedProcessesRestart(t *testing.T) {
	slow.Test(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	old := []*running{r.startVersion(1), r.startVersion(1)}
	r.flowUntilReady(old...)
	r.flowUntilReady(r.startVersion(2))
	before := r.lifecycle()
	for _, app := range old {
		app.cutOff()
		sealed.Open(app).RefusePeers()
	}
	await.True(t, "only the canary is left", func() bool { return must(plantopic.CountServing(t.Context(), r.client, r.prefix+"app"))(t) == 0 })
	r.flowUntilReady(r.startVersion(1))
	r.expectServing(1)
	if now := r.lifecycle(); now.Revision != before.Revision {
		t.Errorf("the canary has changed the record to generation %d with %+v", now.Generation, now.Operation)
	}
}

func TestHandoverIsNotACrash(t *testing.T) {
	slow.Extra(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	old := r.startVersion(1)
	r.flowUntilReady(old)
	r.flowUntilReady(r.startVersion(2))
	old.stopped()
	r.expectServing(2)
	if life := must(plantopic.ReadLife(t.Context(), r.client, r.prefix+"app"))(t); life.Crashes > 0 {
		t.Error("the new process believes that its predecessor has crashed")
	}
}

// A StatefulSet replaces each static member by one with the same instance ID.
func TestHandoverBetweenStaticMembers(t *testing.T) {
	slow.Test(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	start := func(id string, number int) *running {
		return r.start(r.version(number), func(cfg *stream.Config) { cfg.InstanceID = id })
	}
	pods := map[string]*running{"a": start("a", 1), "b": start("b", 1)}
	r.flowUntilReady(pods["a"], pods["b"])
	for id, pod := range pods {
		pod.stopped()
		r.flowUntilReady(start(id, 2))
	}
	r.expectServing(2)
}

func TestStartIsRefusedBesideAnEarlierRelease(t *testing.T) {
	slow.Extra(t)
	r := &rollout{rebuilding: newRebuilding(t)}
	var hasJoined atomic.Bool
	earlier := r.client.NewGroup(client.GroupConfig{
		Group: r.prefix + "app", Protocol: "leat-sticky-8-0123456789abcdef",
		UserData: func() []byte { return nil },
		Assign:   func(context.Context, []client.Member) ([]client.Assignment, error) { return nil, nil },
		Assigned: func([]byte) (bool, error) { hasJoined.Store(true); return false, nil },
		Lost:     func(error) {},
	})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- earlier.Run(ctx) }()
	await.True(t, "the earlier release has joined", hasJoined.Load)
	if err := r.startVersion(1).wait(); !errors.Is(err, plantopic.ErrOtherRelease) || r.lifecycle().Revision != 0 {
		t.Fatalf("the start has ended with %v, at revision %d", err, r.lifecycle().Revision)
	}
	stop()
	<-ended
	if err := earlier.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.startVersion(1)
	r.expectServing(1)
}

// onLog makes a process call f whenever it logs a message that begins with prefix.
func onLog(prefix string, f func()) func(*stream.Config) {
	return func(cfg *stream.Config) {
		cfg.Logger = cfg.Logger.Level(zerolog.InfoLevel).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, text string) {
			if strings.HasPrefix(text, prefix) {
				f()
			}
		}))
	}
}
