package longevity

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// This file replaces one program by another.

// planUnchanged returns a function that checks that a running app's recorded plan and partition list haven't changed.
func (l *life) planUnchanged() (check func()) {
	before := l.describePlan()
	return func() {
		l.t.Helper()
		if now := l.describePlan(); now != before {
			l.t.Fatalf("a process without tasks has changed %s to %s", before, now)
		}
	}
}

func (l *life) describePlan() string {
	partitions := slices.DeleteFunc(l.partitionsOf(), func(p client.Partition) bool {
		// The running processes create the progress topic when they need it, and a waiting one can run a rebuild.
		return p.Topic == plan.ProgressTopic(l.app) || strings.HasPrefix(p.Topic, plan.RebuildApp(l.app, ""))
	})
	if m := l.manifest(); m != nil {
		return fmt.Sprint("structure ", deploy.Structure(m), " of generation ", m.Generation, " with ", partitions)
	}
	return fmt.Sprint("no plan with ", partitions)
}

// roll replaces one process after the other. The error is the new program's refusal. That comes either at once, or after
// the last old process has left records in flight. In the second case, the old program is started again.
func (l *life) roll(next generate.Case) error {
	former := slices.Clone(l.processes)
	unchanged := l.planUnchanged()
	for i, old := range former {
		if _, err := l.tryStart(next, l.newDir()); err != nil && i == 0 {
			l.refused(err)
			unchanged()
			return err
		} else if err != nil {
			l.t.Fatal(err)
		}
		l.write()
		if i < len(former)-1 {
			l.stop(old)
		}
	}
	last := former[len(former)-1]
	l.checkProcesses()
	l.forget(last)
	successors := l.processes
	l.processes = nil // from now on, they may end by themselves
	l.stop(last)
	l.await("the new processes run or have ended", func() bool {
		return !slices.ContainsFunc(successors, func(p *process) bool { return !p.ended() && p.State() != stream.Running })
	})
	if !slices.ContainsFunc(successors, (*process).ended) {
		l.processes = successors
		l.program = next
		return nil
	}
	for _, p := range successors {
		l.await(p.name+" is refused", p.ended)
		if !says(p.err, "unfinished records wait") || !says(p.err, "--drain") {
			l.t.Fatalf("%s has ended by itself: %v", p.name, p.err)
		}
	}
	l.refused(successors[0].err)
	unchanged()
	l.expire()
	if !l.hasRecordsInFlight() {
		l.t.Fatal("the deploy was refused although no records are in flight")
	}
	for _, old := range former {
		l.start(old.dir)
	}
	return successors[0].err
}

// outnumber starts new processes until they take over, and only then stops the old ones. It leaves one new process.
func (l *life) outnumber(next generate.Case) {
	for len(l.processes) > 1 {
		l.retire(l.processes[0])
	}
	old := l.processes[0]
	for range 2 {
		l.processes = append(l.processes, l.launch(next, l.newDir(), 0))
	}
	l.await("the new processes have taken over", func() bool {
		return !slices.ContainsFunc(l.processes[1:], func(p *process) bool { return p.State() != stream.Running })
	})
	l.note("cutover: while the old version runs")
	l.program = next
	l.retire(old)
	l.retire(l.processes[l.IntN(2)])
}

// retire stops a process cleanly.
func (l *life) retire(p *process) {
	l.forget(p)
	l.askToStop(p)
}

// deploy replaces the program in a rolling deploy or after a stop. It may be refused only for records in flight, and
// must succeed after a drain. See also owesResults.
func (l *life) deploy(next generate.Case) error {
	if l.oneIn(2) {
		if err := l.roll(next); !says(err, "--drain") {
			return err
		}
	}
	l.stopAll()
	err := l.tryStartAll(next)
	if says(err, "--drain") && l.hasRecordsInFlight() {
		l.drain()
		err = l.tryStartAll(next)
	}
	if l.owesResults(err, l.mayOwe) { // follow the advice, while the input keeps arriving
		l.note(refusedForDueResults)
		l.startAll()
		l.outnumber(next)
		return nil
	}
	return err
}

const refusedForDueResults = "under load: refused for results that were due"

var owingStore = regexp.MustCompile(`store "([^"]+)" had emitted all results that were due`)

// owesResults reports whether a deploy was refused for a store's due results, and the model has named that store.
func (l *life) owesResults(refusal error, predicted []int) bool {
	match := owingStore.FindStringSubmatch(fmt.Sprint(refusal))
	if match == nil {
		return false
	}
	id, _ := generate.StepOf(match[1])
	return slices.Contains(predicted, id)
}

// unchangedByHandover returns a check for a deploy that is refused only at the end of its rebuild. It may leave the rebuild's
// topics, and an abandoned operation in the plan topic.
func (l *life) unchangedByHandover() (check func()) {
	samePlan := l.planUnchanged()
	sameData := l.unchangedExcept(func(topic string) bool {
		return topic == plan.ManifestTopicName(l.app) || strings.HasPrefix(topic, plan.RebuildApp(l.app, ""))
	})
	return func() {
		samePlan()
		sameData()
	}
}

func (l *life) hasRecordsInFlight() bool {
	manifest := l.manifest()
	if manifest == nil {
		return false
	}
	waiting, err := plantopic.Waiting(l.t.Context(), l.client, l.app, manifest.DrainablePlaces())
	l.must(err)
	return len(waiting) > 0
}

// drain drains the stopped app, and checks that nothing waits in its topics afterwards.
func (l *life) drain() {
	drains := func(cfg *stream.Config) {
		cfg.Drain = true
		cfg.IdleTimeout = shortIdleTime
	} // it can wait for a quiet partition
	l.expire()
	if l.oneIn(2) {
		p := l.launch(l.program, l.dirs[0], 1+l.IntN(20), drains)
		l.await(p.name+" has drained or is dead", p.ended)
		l.kill(p)
		l.expire()
	}
	p := l.launch(l.program, l.dirs[0], 0, drains)
	l.await(p.name+" has drained", p.ended)
	l.must(p.err)
	l.expire()
	if l.hasRecordsInFlight() {
		l.t.Fatal("records are in flight after a drain")
	}
}

// manifest returns the plan that the app ran last, or nil.
func (l *life) manifest() *manifest.Manifest {
	manifest, err := plantopic.ReadManifest(l.t.Context(), l.client, l.app)
	l.must(err)
	return manifest
}

// migrate converts all stores of strings without changing their values. See changeTables for a migration that does.
func migrate(l *life) {
	next := l.program
	next.Migrations++
	if l.program.OnlyConverts(next) { // the moment of the cutover doesn't matter, so no fence is needed
		l.must(l.deploy(next))
	} else if l.canEdit() {
		l.fence()
		l.carryOut(l.proposeMigration(l.facts()))
	}
}

func (l *life) proposeMigration(facts generate.Facts) *proposal {
	return l.propose(l.program.Program, facts, 1, func(e *generate.Editor, _ int) []string {
		e.Apply(generate.Migrate)
		return []string{string(generate.Migrate)}
	})
}

func changeGrace(l *life) {
	if l.program.Editable {
		l.leaveOut("an edit could make the grace matter")
		return
	}
	programs := l.feed.Into(l.program).OtherGraces()
	if programs == nil {
		l.leaveOut("each other grace has other results")
		return
	}
	next := l.program
	next.Program = programs[l.IntN(len(programs))]
	l.must(l.deploy(next))
}
