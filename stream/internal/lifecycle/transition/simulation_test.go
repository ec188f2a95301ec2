package transition_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// scenario is an operation on an app whose recorded program is "old".
type scenario struct {
	name string
	// serving lists the processes that run from the beginning. If they are killed, they are gone for good. If stops is set,
	// the first of them is asked to stop once a candidate is prepared.
	serving []version
	stops   bool
	// starting lists the processes that start at about tick startsAt. If they are killed, they are restarted.
	starting []version
	startsAt int
	// command is run at the beginning, unless it is "".
	command          transition.Kind
	isCommandRefused bool
	// winners lists the programs that may serve in the end. No others may ever be committed.
	winners []string
}

func scenarios() []scenario {
	old := version{id: "old"}
	next := version{id: "new", rebuilds: true}
	refused := version{id: "new", isRefused: true}
	careful := version{id: "new", rebuilds: true, rehearses: true}
	wider := version{id: "new", rescales: true}
	rival := version{id: "rival"}
	oldWins := []string{"old"}
	newWins := []string{"new"}
	all := []scenario{
		{name: "majority", serving: []version{old, old}, starting: []version{next, next, next}, winners: newWins},
		{name: "rolling update", serving: []version{old}, stops: true, starting: []version{next}, winners: newWins},
		{name: "stopped app", starting: []version{next, next}, winners: newWins},
		{name: "stuck version", serving: []version{{id: "old", isStuck: true}}, starting: []version{next, next}, winners: newWins},
		{name: "refusal", serving: []version{old, old}, starting: []version{refused, refused, refused}, winners: oldWins},
		{name: "canary", serving: []version{old, old}, starting: []version{next}, winners: oldWins},
		{name: "rehearsing canary", serving: []version{old, old}, starting: []version{careful}, winners: oldWins},
		{name: "rehearsed majority", serving: []version{old}, starting: []version{careful, careful}, winners: newWins},
		{name: "rivals", serving: []version{old}, starting: []version{next, next, rival, rival}, winners: []string{"new", "rival"}},
		{name: "rescaling majority", serving: []version{old}, starting: []version{wider, wider}, winners: newWins},
		{name: "rescaling update", serving: []version{old}, stops: true, starting: []version{wider}, winners: newWins},
		{name: "prune", serving: []version{old}, command: transition.Prune, starting: []version{next, next}, winners: newWins},
		{name: "save", serving: []version{old, old}, command: transition.Save, starting: []version{old}, startsAt: 20, winners: oldWins},
		{name: "save and deploy", serving: []version{old}, command: transition.Save, starting: []version{next, next}, winners: newWins},
		{name: "refused command", command: transition.Reset, isCommandRefused: true, starting: []version{old}, startsAt: 20, winners: oldWins},
		{name: "command and start at once", command: transition.Reset, starting: []version{old, old}, winners: oldWins},
	}
	for _, kind := range []transition.Kind{transition.Reset, transition.Restore, transition.Rescale} {
		all = append(all, scenario{name: string(kind), command: kind, starting: []version{old, old}, startsAt: 25, winners: oldWins})
	}
	return all
}

// fault strikes a node just before one of its steps.
type fault struct {
	victim string
	step   int
	kind   faultKind
}

type faultKind string

const (
	kill faultKind = "kill"
	// A node stays in the group during a stall, and drops out during a freeze.
	stall  faultKind = "stall"
	freeze faultKind = "freeze"
	// During a hang, the node keeps sending heartbeats, but takes no step in the state machine.
	hang faultKind = "hang"
)

// run is one simulation of a scenario.
type run struct {
	*world
	scenario
	fault fault
	// starts has the tick at which each process of scenario.starting starts next. calmAt is when the last fault ends.
	starts []int
	calmAt int
}

func startingName(i int) string { return fmt.Sprint("starting-", i) }

func (r *run) inject(n *node) {
	if n.name != r.fault.victim || n.steps != r.fault.step {
		return
	}
	r.fault.victim = ""
	switch r.fault.kind {
	case kill:
		n.isDead = true
		r.calmAt = r.now + 2*sessionTicks
		for i := range r.starts {
			if n.name == startingName(i) {
				r.starts[i] = r.now + 1 + r.random.IntN(2*sessionTicks)
			}
		}
	case stall:
		n.frozenUntil = r.now + sessionTicks/2
	case freeze:
		n.frozenUntil = r.now + 2*sessionTicks
	case hang:
		n.hungUntil = r.now + patienceTicks + sessionTicks
	}
	r.calmAt = max(r.calmAt, n.frozenUntil, n.hungUntil)
}

// simulate runs a scenario until one of its winners has served undisturbed for a while. It returns all nodes.
func simulate(s scenario, seed uint64, f fault) ([]*node, error) {
	const quietTicks, maxTicks = 15, 3000
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), record: transition.Record{Revision: 1, Generation: 1, Program: "old"}}
	defer w.close()
	r := &run{world: w, scenario: s, fault: f}
	w.beforeStep = func(*node) {}
	var serving []*process
	for i, v := range s.serving {
		serving = append(serving, w.start(fmt.Sprint("serving-", i), v))
	}
	for len(serving) > 0 && w.offset < quietTicks {
		w.tick()
	}
	for _, p := range serving {
		p.steps = 0
	}
	w.beforeStep = r.inject
	for range s.starting {
		r.starts = append(r.starts, w.now+s.startsAt+w.random.IntN(8))
	}
	if s.command == transition.Save {
		w.startSave(w.random.IntN(8))
	} else if s.command != "" {
		w.startCommand(s.command, s.isCommandRefused, w.random.IntN(8))
	}
	for quietSince, offset := w.now, 0; w.now-quietSince < quietTicks || w.offset == offset; w.tick() {
		for i, at := range r.starts {
			if at == w.now {
				w.start(startingName(i), s.starting[i])
			}
		}
		if s.stops && serving[0].census.Prepared > 0 && serving[0].member.Status != transition.Stopping {
			serving[0].setStatus(transition.Stopping)
		}
		if !r.isQuiet() {
			quietSince = w.now
			offset = w.offset
		}
		if program := w.record.Program; program != "" && program != "old" && !slices.Contains(s.winners, program) {
			w.violate("program %s has taken over", program)
		}
		if w.now > maxTicks {
			w.violate("none of %q serves the app, whose record is %+v", s.winners, w.record)
		}
		if w.violation != nil {
			break
		}
	}
	return w.nodes, w.violation
}

func (r *run) isQuiet() bool {
	// If a command dies without having disturbed the running app, its operation stays until the next census or the next deploy.
	isOver := r.now > max(r.calmAt, slices.Max(r.starts)) && r.record.Operation.Kind != transition.Deploy
	mayChange := slices.ContainsFunc(r.group.members, func(p *process) bool { return p.census.IsChanging() })
	return isOver && !mayChange && r.group.joining == nil && slices.Contains(r.winners, r.record.Program)
}

// quickScenarios has a scenario for each kind of change. They have few processes, so they have few steps.
var quickScenarios = []string{"rolling update", "stopped app", "canary", "rescaling update", "save", "refused command"}

// TestFaultAtEveryStep kills and freezes each participant before each of its steps. Only the recorded generation may ever
// write, each commit must rest on offsets that are still true, and in the end the right version must serve without help.
func TestFaultAtEveryStep(t *testing.T) {
	for _, s := range scenarios() {
		t.Run(s.name, func(t *testing.T) {
			if !slices.Contains(quickScenarios, s.name) {
				slow.Extra(t)
			}
			runs := 0
			for seed := range uint64(slow.Rounds(1, 7)) {
				nodes, err := simulate(s, seed, fault{})
				if err != nil {
					t.Fatalf("seed %d without a fault: %v", seed, err)
				}
				for _, n := range nodes {
					for step := range n.steps {
						for _, kind := range []faultKind{kill, stall, freeze, hang} {
							runs++
							if _, err := simulate(s, seed, fault{n.name, step, kind}); err != nil {
								t.Fatalf("seed %d with a %s of %s at step %d: %v", seed, kind, n.name, step, err)
							}
						}
					}
				}
			}
			t.Log(runs, "runs")
		})
	}
}
