package placement

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// checkInterval is how often a join looks for unchecked records, and how often a stopped group looks for a skip.
const checkInterval = 250 * time.Millisecond

// input is a source whose topic other programs write.
type input struct {
	plan.Source
	// index is the source's index in its sub-topology.
	index      int
	isLookedUp bool
}

// group checks co-partitioned sources. Readers call it from the workers' goroutines, and never wait for the cluster. The group's
// own goroutine makes the requests.
type group struct {
	guard  *Guard
	cfg    *Config
	notes  *notebook
	sub    int
	inputs []input
	// ownTopics are the group's other topics, which Leat partitions itself.
	ownTopics []string
	// isJoin is set if one task's results can depend on a stray in another task.
	isJoin bool
	// lookups is empty unless other programs write the table.
	lookups []lookup
	// snapshots is the last observed [plan.Progress.Snapshots]. It belongs to the caller of [Guard.Observe].
	snapshots int64
	// scout and survey are nil until they are needed. They belong to the group's goroutine.
	scout  *scout
	survey *survey

	// preparing lets one task at a time run prepare.
	preparing *semaphore.Weighted
	// view holds a *view once a task has opened.
	view atomic.Value
	// isHeld caches whether the tasks must wait. It changes only under mu.
	isHeld atomic.Bool
	// scanBegan is nil unless a scan is running.
	scanBegan atomic.Pointer[time.Time]
	wake      chan struct{}

	mu      sync.Mutex
	readers int
	// asked has the keys for the next notes, by topic.
	asked map[string][]unknownKey
	// strays has each partition's first stray.
	strays map[client.Partition]*stop
	// coverage is replaced along with a topic, so that a scan which is still running updates only the obsolete one.
	coverage *coverage
}

func newGroup(guard *Guard, notes *notebook, sub *plan.SubTopology, sources []plan.Source) *group {
	cfg := &guard.cfg
	g := &group{
		guard: guard, cfg: cfg, notes: notes, sub: sub.ID, preparing: semaphore.NewWeighted(1), wake: make(chan struct{}, 1),
		asked: map[string][]unknownKey{}, strays: map[client.Partition]*stop{}, coverage: newCoverage(),
	}
	for _, s := range sources {
		isLookedUp := keys.IsLookedUp(sub, s)
		g.isJoin = g.isJoin || isLookedUp
		index := slices.IndexFunc(sub.Sources, func(other plan.Source) bool { return other.Operator == s.Operator && !other.Redrive })
		if s.Ordered && keys.LooksUp(sub, s) {
			g.lookups = append(g.lookups, lookup{topic: s.FullName(cfg.App), index: index})
		}
		if s.Internal || s.ReadsEvents() || cfg.program().Plan().FeedOf(s.Name) != nil {
			g.ownTopics = append(g.ownTopics, s.FullName(cfg.App))
			continue
		}
		g.inputs = append(g.inputs, input{Source: s, index: index, isLookedUp: isLookedUp})
	}
	hasTable := slices.ContainsFunc(g.inputs, func(in input) bool { return g.isTable(in.Name) })
	if !hasTable || !g.needsCoverage() {
		g.lookups = nil
	}
	return g
}

// needsCoverage reports whether tasks can publish a wrong result because of a stray in another task.
func (g *group) needsCoverage() bool { return g.isJoin && g.cfg.Deploy == nil }

func (g *group) currentView() *view {
	v, _ := g.view.Load().(*view)
	return v
}

// inputNamed returns the input that reads a topic, or nil.
func (g *group) inputNamed(topic string) *input {
	if i := slices.IndexFunc(g.inputs, func(in input) bool { return in.Name == topic }); i >= 0 {
		return &g.inputs[i]
	}
	return nil
}

// change calls f under the lock, and then applies its effect on the tasks.
func (g *group) change(f func()) {
	g.mu.Lock()
	f()
	isHeld := len(g.strays) > 0 || g.coverage.holds()
	wasHeld := g.isHeld.Swap(isHeld)
	hasNews := g.coverage.clearance.hasNews
	g.coverage.clearance.hasNews = false
	g.mu.Unlock()
	isReleased := wasHeld && !isHeld
	if isReleased || hasNews {
		g.cfg.Wake()
	}
}

// open counts a reader that checks an input, or that needs a [clearance]. The group scans only while it has readers.
func (g *group) open() {
	g.change(func() {
		g.readers++
		if g.needsCoverage() {
			g.coverage.begin()
		}
	})
	wake.Up(g.wake)
}

func (g *group) close() { g.change(func() { g.readers-- }) }

// fetched notes that a task has received a partition's records before an offset.
func (g *group) fetched(in keys.Input, p client.Partition, next int64) {
	if !g.needsCoverage() {
		return
	}
	g.change(func() {
		if slices.Contains(g.currentView().rule.Group().Inputs, in) {
			g.coverage.fetch(p, next)
		}
	})
}

// ask requests a note about unknown keys. A new view will follow.
func (g *group) ask(topic string, unknown []unknownKey) {
	g.change(func() { g.asked[topic] = append(g.asked[topic], unknown...) })
	wake.Up(g.wake)
}

// run does the group's work until ctx ends.
func (g *group) run(ctx context.Context) {
	ticks := time.NewTicker(checkInterval)
	defer ticks.Stop()
	defer g.dismissScout()
	for {
		isTick := false
		var nextTick <-chan time.Time
		if g.needsCoverage() || g.isStopped() {
			nextTick = ticks.C
		}
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
		case <-nextTick:
			isTick = true
		}
		if g.currentView() == nil {
			continue
		}
		g.learnAsked(ctx)
		g.examineStops(ctx)
		if isTick && g.err() != nil {
			g.reviewStops(ctx)
		}
		if g.needsCoverage() && !g.isStopped() {
			g.keepUp(ctx, isTick)
		} else {
			g.dismissScout()
		}
	}
}

// learnAsked writes the notes that readers have asked for.
func (g *group) learnAsked(ctx context.Context) {
	var asked map[string][]unknownKey
	g.change(func() {
		if len(g.asked) > 0 {
			asked = g.asked
			g.asked = map[string][]unknownKey{}
		}
	})
	for _, in := range g.inputs {
		if unknown := asked[in.Name]; unknown != nil {
			g.learn(ctx, in.Name, unknown)
		}
	}
}

// learn adds keys to the rule.
func (g *group) learn(ctx context.Context, topic string, unknown []unknownKey) {
	rule := g.currentView().rule.For(topic)
	if rule == nil { // the topic has been recreated with one partition
		return
	}
	if news := rule.News(g.sight(ctx, rule, unknown)); len(news) > 0 { // otherwise a view that came after the reader's has answered it
		g.refresh(ctx, keys.Note{Input: rule.Input, Keys: news})
	}
}

// refresh writes notes, if there are any, and replaces the view.
func (g *group) refresh(ctx context.Context, notes ...keys.Note) {
	err := g.notes.exchange(ctx, notes, func(all []keys.Note, skips plantopic.Skips) {
		g.view.Store(newView(g.currentView().rule.Group(), all, skips))
	})
	g.cfg.Wake()
	g.warn(ctx, err, "the plan topic is unavailable, so this process checks the partitions of keys without the other processes")
}

// warn logs an error after which the check continues with less knowledge.
func (g *group) warn(ctx context.Context, err error, consequence string) {
	if err != nil && ctx.Err() == nil {
		g.cfg.Monitor.Seldom(consequence, func(int) { g.cfg.Monitor.Log.Warn().Err(err).Msg(consequence) })
	}
}
