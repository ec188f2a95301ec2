package transition_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// Time is measured in ticks. In each tick, every thread is likely to take one step.
const (
	sessionTicks  = 60
	drainTicks    = 120
	patienceTicks = 200
)

// world simulates one app's cluster: its record, its consumer group and its progress. The participants run the real state
// machine and the real assignor, as coroutines that yield before and after each request.
type world struct {
	random *rand.Rand
	now    int
	nodes  []*node
	// beforeStep can inject a fault.
	beforeStep func(*node)

	record transition.Record
	group  group
	// offset counts the commits that have changed the app's state. inFlight is set while a drain has work to do.
	offset   int
	inFlight bool
	// leading and lagging are the offsets in two input partitions. A rebuild needs them to be equal.
	leading, lagging int64
	// workDone counts the irreversible steps of the committed command.
	workDone int

	violation error
}

func (w *world) violate(format string, arguments ...any) {
	if w.violation == nil {
		w.violation = fmt.Errorf("tick %d: %s", w.now, fmt.Sprintf(format, arguments...))
	}
}

// node is a process of the app, or a run of a command.
type node struct {
	name    string
	threads []*thread
	isDead  bool
	// frozenUntil stops all threads, and hungUntil only the first, which takes part in the state machine.
	frozenUntil, hungUntil int
	steps, lastSeen        int
}

// thread is a coroutine. It implements [transition.Log].
type thread struct {
	*world
	node   *node
	yield  func(struct{}) bool
	resume func() (struct{}, bool)
	stop   func()
}

// unwind is the panic that ends a thread when the simulation is over.
type unwind struct{}

func (w *world) spawn(n *node, bodies ...func(*thread)) {
	w.nodes = append(w.nodes, n)
	for _, body := range bodies {
		t := &thread{world: w, node: n}
		t.resume, t.stop = iter.Pull(func(yield func(struct{}) bool) {
			defer func() {
				if cause := recover(); cause != nil && cause != (unwind{}) {
					panic(cause)
				}
			}()
			t.yield = yield
			body(t)
		})
		n.threads = append(n.threads, t)
	}
}

// pause ends a step, and lets anything else happen.
func (t *thread) pause() {
	t.node.steps++
	t.idle()
}

// idle is like pause for a thread that is only waiting.
func (t *thread) idle() {
	if !t.yield(struct{}{}) {
		panic(unwind{})
	}
}

func (w *world) tick() {
	w.now++
	for _, i := range w.random.Perm(len(w.nodes)) {
		n := w.nodes[i]
		for j, t := range n.threads {
			w.beforeStep(n)
			if n.isDead || w.now < n.frozenUntil {
				break
			}
			n.lastSeen = w.now
			if isHung := j == 0 && w.now < n.hungUntil; !isHung && w.random.IntN(4) > 0 {
				t.resume()
			}
		}
	}
	w.group.advance(w.now)
}

func (w *world) close() {
	for _, n := range w.nodes {
		for _, t := range n.threads {
			t.stop()
		}
	}
}

func (t *thread) Read(context.Context) (transition.Record, error) {
	t.idle()
	r := t.record
	t.pause()
	return r, nil
}

func (t *thread) Swap(_ context.Context, next transition.Record) error {
	t.pause()
	wins := next.Revision == t.record.Revision+1
	if wins {
		t.checkChange(next)
		t.record = next
	}
	t.pause()
	if !wins || t.record.Revision != next.Revision {
		return transition.ErrConflict
	}
	return nil
}

// verifyOffsets returns a manifest that is only right if the app doesn't move on before it is committed.
func (t *thread) verifyOffsets() []byte {
	t.pause()
	manifest := []byte(strconv.Itoa(t.offset))
	t.pause()
	return manifest
}

func (w *world) checkChange(next transition.Record) {
	isCommit := next.Generation != w.record.Generation || next.Program != w.record.Program
	switch {
	case isCommit && next.Generation != w.record.Generation+1:
		w.violate("generation %d replaces generation %d", next.Generation, w.record.Generation)
	case isCommit && next.Operation.Kind != transition.Prune && string(next.Manifest) != strconv.Itoa(w.offset):
		w.violate("a commit was verified at offset %s, but the app is at %d", next.Manifest, w.offset)
	case w.record.Operation.Phase == transition.Finish && next.Operation.Phase != transition.Finish && w.workDone < workSteps:
		w.violate("a committed %s ends after %d of its steps", w.record.Operation.Kind, w.workDone)
	}
}

// group is a consumer group with the classic protocol.
type group struct {
	members    []*process
	generation int
	// joining is nil unless the group is waiting for its members to join. joined has what they said for this generation.
	joining map[*process]assign.Member
	joined  []assign.Member
	// told is nil until the leader has sent this generation's assignment.
	told map[string]assign.Told
}

func (g *group) has(p *process) bool { return slices.Contains(g.members, p) }

func (g *group) rebalance() {
	if g.joining == nil {
		g.joining = map[*process]assign.Member{}
	}
}

func (g *group) join(p *process, m assign.Member) {
	if !g.has(p) {
		g.members = append(g.members, p)
	}
	g.rebalance()
	g.joining[p] = m
}

func (g *group) remove(p *process) {
	g.members = slices.DeleteFunc(g.members, func(m *process) bool { return m == p })
	g.rebalance()
	delete(g.joining, p)
}

func (g *group) advance(now int) {
	for _, p := range slices.Clone(g.members) {
		if now-p.lastSeen > sessionTicks {
			g.remove(p)
		}
	}
	if g.joining == nil || len(g.joining) < len(g.members) {
		return
	}
	g.generation++
	g.joined = nil
	for _, p := range g.members {
		g.joined = append(g.joined, g.joining[p])
	}
	g.joining = nil
	g.told = nil
}
