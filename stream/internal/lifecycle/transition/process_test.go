package transition_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// version describes how a simulated program behaves.
type version struct {
	id string
	// A version that isStuck never finishes its records in flight.
	isStuck, isRefused, rebuilds, rehearses, rescales bool
}

var (
	errRefused = errors.New("refused")
	outline    = assign.Outline{{Tasks: 2, Changelogs: []string{"changelog"}}}
)

// process is one of the app's processes. It implements [transition.Host].
type process struct {
	*node
	version version
	// member is what the process will say when it joins again. self and census are from its last assignment.
	member      assign.Member
	self        transition.Member
	census      transition.Census
	generation  int
	wantsCensus bool
	// wantedRevision is the argument of the last Rejoin.
	wantedRevision int64

	// host is the participant's thread.
	host       *thread
	drainBegan int
	// couldDrain is set if the previous version had a process at the participant's current step.
	couldDrain bool
	targets    plan.Offsets
}

func (w *world) start(name string, v version) *process {
	p := &process{node: &node{name: name}, version: v}
	p.member = assign.Member{ID: fmt.Sprint(name, "@", w.now), Process: name, Program: v.id, Outline: outline}
	w.spawn(p.node, p.participate, p.stayInGroup, p.work)
	return p
}

func (p *process) setStatus(to transition.Status) {
	p.member.Status = to
	p.wantsCensus = true
}

func (p *process) participate(t *thread) {
	p.host = t
	participant := transition.Participant{Log: t, Host: p, Patience: patienceTicks * time.Second, Grace: sessionTicks * time.Second}
	for ; ; t.idle() {
		p.prepare()
		if p.self.Status == transition.Rehearsing && p.member.Status != transition.Rehearsing {
			continue
		}
		p.couldDrain = p.census.Serving > 0
		hasStopped := p.self.Status == transition.Stopping && !p.census.IsChanging()
		if hasStopped || participant.Step(context.Background(), p.self, p.census) != nil {
			p.isDead = true
			t.group.remove(p)
		}
	}
}

func (p *process) prepare() {
	isPreparing := p.self.Program != "" && p.member.Status == transition.Preparing
	switch needsRehearsal := p.version.rehearses && p.census.Prepared == 0; {
	case isPreparing && needsRehearsal:
		p.setStatus(transition.Rehearsing)
	case isPreparing, p.member.Status == transition.Rehearsing && !needsRehearsal:
		p.setStatus(transition.Prepared)
	}
}

func (p *process) Rehearsed() {
	if p.member.Status == transition.Rehearsing {
		p.setStatus(transition.Prepared)
	}
}

func (p *process) stayInGroup(t *thread) {
	for g := &t.group; ; t.idle() {
		if !g.has(p) {
			p.member.Owned = nil
		}
		if !g.has(p) || g.joining != nil || p.wantsCensus || p.census.Revision < p.wantedRevision {
			p.join(t)
		}
	}
}

func (p *process) join(t *thread) {
	g := &t.group
	p.wantsCensus = false
	joinedAs := p.member
	generation := g.generation + 1
	g.join(p, joinedAs)
	t.pause()
	for g.generation < generation {
		t.idle()
	}
	if !g.has(p) {
		return
	}
	p.generation = generation
	isCurrent := func() bool { return g.generation == generation && g.joining == nil }
	if isCommand := p.version.id == ""; isCommand && g.members[0] == p { // it can't lead
		p.isDead = true
		g.remove(p)
		t.idle()
	}
	if g.members[0] == p {
		told := p.lead(t, g.joined)
		if isCurrent() {
			g.told = told
		}
	}
	for isCurrent() && g.told == nil {
		t.idle()
	}
	if !isCurrent() {
		return
	}
	told := g.told[joinedAs.ID]
	t.pause()
	p.apply(joinedAs, told)
	t.pause()
}

func (p *process) lead(t *thread, members []assign.Member) map[string]assign.Told {
	ctx := context.Background()
	var standings []transition.Member
	for _, m := range members {
		standings = append(standings, m.Standing())
	}
	r, _ := t.Read(ctx)
	if r.IsVacant() && transition.TakeCensus(r, standings).IsIdle && !p.version.rebuilds {
		_ = transition.Amend(ctx, t, r, p.version.id, t.verifyOffsets()) // the next read shows the result
		r, _ = t.Read(ctx)
	}
	told, _ := assign.LeadPrograms(transition.TakeCensus(r, standings), assign.Goal{Tasks: outline.Tasks()}, members)
	return told
}

func (p *process) apply(joinedAs assign.Member, told assign.Told) {
	p.self = joinedAs.Standing()
	p.census = told.Census
	p.member.Owned = told.Tasks
	p.member.IsDraining = told.Census.Admits(p.version.id) && told.Census.Phase == transition.Drain
	if told.Census.Program == p.version.id && p.member.Status != transition.Stopping {
		p.member.Status = transition.Admitted
	}
	beginsDrain := p.member.IsDraining && !joinedAs.IsDraining
	if beginsDrain || told.GivesUp || len(told.Tasks) < len(joinedAs.Owned) {
		p.wantsCensus = true
	}
}

// work commits for the process's tasks. The input never ends.
func (p *process) work(t *thread) {
	for ; ; t.idle() {
		isFenced := !t.group.has(p) || p.generation != t.group.generation
		if len(p.member.Owned) == 0 || isFenced || p.census.Phase == transition.Pause {
			continue
		}
		if t.record.Program != p.version.id {
			t.violate("%s of program %s commits in generation %d, which belongs to %q", p.name, p.version.id, t.record.Generation, t.record.Program)
		}
		if op := t.record.Operation; op.Phase == transition.Finish && !t.record.AllowsTasks() {
			t.violate("%s commits before the %s is finished", p.name, op.Kind)
		}
		closesWindow := t.random.IntN(30) == 0
		t.inFlight = !p.member.IsDraining || p.version.isStuck || closesWindow
		t.offset++
		p.read(t.world)
	}
}

// read advances in the input. Only a target makes the lagging partition catch up.
func (p *process) read(w *world) {
	if !p.member.IsDraining {
		w.leading++
	} else if !p.version.isStuck {
		w.lagging = max(w.lagging, p.targets.At("lagging", 0))
	}
}

func (p *process) FollowTargets(targets plan.Offsets)     { p.targets = targets }
func (p *process) Now() time.Time                         { return time.Unix(int64(p.host.now), 0) }
func (p *process) Abandoned(transition.Operation, string) {}

func (p *process) Rejoin(revision int64) {
	p.wantedRevision = revision
}

func (p *process) BeginDeploy(context.Context, transition.Census) error {
	p.drainBegan = p.host.now
	p.host.pause()
	return nil
}

func (p *process) isPatient() bool { return p.host.now-p.drainBegan < drainTicks }

func (p *process) needsTargets() bool {
	return p.version.rebuilds && p.host.lagging < p.host.leading && p.isPatient()
}

func (p *process) NeedsDrain(_ context.Context, targets plan.Offsets) (bool, error) {
	defer p.host.pause()
	hasWork := p.host.inFlight || p.host.lagging < targets.At("lagging", 0)
	return hasWork && p.isPatient(), nil
}

func (p *process) ChooseTargets(context.Context) (plan.Offsets, error) {
	defer p.host.pause()
	if !p.needsTargets() {
		return nil, nil
	}
	return plan.Offsets{"lagging": {p.host.leading}}, nil
}

func (p *process) Verify(_ context.Context, r transition.Record, _ bool, seal transition.Seal) (transition.Outcome, error) {
	canCommit := r.Revision == p.host.record.Revision
	if canCommit && p.couldDrain && p.needsTargets() {
		p.host.violate("a rebuild is verified while one partition is at %d and another at %d", p.host.leading, p.host.lagging)
	}
	outcome := transition.Outcome{Manifest: p.host.verifyOffsets()}
	switch {
	case p.version.isRefused:
		return transition.Outcome{}, errRefused
	case p.version.rebuilds:
		return outcome, seal("rebuild", nil)
	case p.version.rescales:
		outcome.Work = []byte("0")
	}
	return outcome, nil
}

func (p *process) Finish(ctx context.Context, r transition.Record) error {
	f, err := transition.TakeOver(ctx, p.host, r, p.member.ID)
	if err != nil {
		return err
	}
	return p.host.finish(ctx, f)
}

// workSteps is the number of irreversible steps in a simulated command.
const workSteps = 3

// startCommand runs a maintenance command once, after a delay.
func (w *world) startCommand(kind transition.Kind, isRefused bool, delay int) {
	w.spawn(&node{name: "command"}, func(t *thread) {
		for range delay {
			t.idle()
		}
		f, err := transition.Commit(context.Background(), t, transition.Command{
			Kind: kind, Owner: "command", CheckStopped: t.checkStopped,
			Verify: func(context.Context, transition.Record) (transition.Outcome, error) {
				if isRefused {
					return transition.Outcome{}, errRefused
				}
				return transition.Outcome{Manifest: t.verifyOffsets(), Work: []byte("0")}, nil
			},
		})
		if err == nil {
			_ = t.finish(context.Background(), f) // the scenario checks what becomes of the app
		}
	})
}

// saveTicks is how long a simulated save keeps the app paused.
const saveTicks = 20

// startSave pauses the app once, after a delay.
func (w *world) startSave(delay int) {
	self := transition.Pauser("command")
	p := &process{node: &node{name: self.Process}}
	p.member = assign.Member{ID: self.Process, Process: self.Process, Program: self.Program, Status: self.Status}
	hasBegun := false
	save := func(t *thread) {
		for range delay {
			t.idle()
		}
		hasBegun = transition.BeginPause(context.Background(), t, self.Process) == nil
		for i := 0; hasBegun && (p.census.Revision == 0 || i < saveTicks); i++ {
			t.idle()
		}
		_ = transition.EndPause(context.Background(), t, self.Process) // the simulated log doesn't fail
		p.isDead = true
		t.group.remove(p)
	}
	stayInGroup := func(t *thread) {
		for !hasBegun {
			t.idle()
		}
		p.stayInGroup(t)
	}
	w.spawn(p.node, save, stayInGroup)
}

func (t *thread) checkStopped(context.Context) error {
	defer t.pause()
	if len(t.group.members) > 0 {
		return errors.New("the app is running")
	}
	return nil
}

func (t *thread) finish(ctx context.Context, f *transition.Finishing) error {
	done, err := strconv.Atoi(string(f.Record().Operation.Work))
	for ; err == nil && done < workSteps; done++ {
		if t.record.Generation < f.Record().Generation || done > t.workDone {
			t.violate("step %d of a command comes before its commit, or before an earlier step", done)
		}
		t.workDone = max(t.workDone, done+1)
		err = f.Save(ctx, []byte(strconv.Itoa(done+1)))
	}
	if err != nil {
		return err
	}
	return f.End(ctx)
}
