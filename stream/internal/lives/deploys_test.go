package lives

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/generate"
	"github.com/leatlog/leat/stream"
)

// This file has the steps that change the program.

// planUnchanged is [life.unchanged] for an app that runs. It checks the program in the plan, and the list of partitions.
func (l *life) planUnchanged() (check func()) {
	describe := func() string {
		partitions := slices.DeleteFunc(slices.SortedFunc(maps.Keys(l.ends()), client.Partition.Compare), func(p client.Partition) bool {
			// The running processes create the progress topic when they need it, and a waiting one can run a rebuild.
			return p.Topic == plan.ProgressTopic(l.app) || strings.HasPrefix(p.Topic, plan.RebuildApp(l.app, ""))
		})
		if m := l.manifest(); m != nil {
			return fmt.Sprint("structure ", m.Structure(), " of generation ", m.Generation, " with ", partitions)
		}
		return fmt.Sprint("no plan with ", partitions)
	}
	before := describe()
	return func() {
		l.t.Helper()
		if now := describe(); now != before {
			l.t.Fatalf("a process without tasks has changed %s to %s", before, now)
		}
	}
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
	for _, old := range former {
		l.start(old.dir)
	}
	return successors[0].err
}

var (
	topicsToDelete = regexp.MustCompile(`delete topics? ([^,;]+), so that`)
	outputsToEmpty = regexp.MustCompile(`the table lacks now: (?:empty the target and )?delete topic ([^ ;]+)`)
)

// followAdvice deletes the stores and empties the outputs that a refusal names, and starts a program. Outputs are named once the stores are gone.
func (l *life) followAdvice(next generate.Case, refusal error) error {
	for range 2 {
		var topics []string
		for _, advice := range topicsToDelete.FindAllStringSubmatch(fmt.Sprint(refusal), -1) {
			topics = append(topics, strings.Split(advice[1], " and ")...)
		}
		for _, advice := range outputsToEmpty.FindAllStringSubmatch(fmt.Sprint(refusal), -1) {
			topics = append(topics, advice[1])
		}
		slices.Sort(topics)
		if topics == nil {
			break
		}
		l.deleteTopics(slices.Compact(topics)...)
		l.createTopics()
		for id := range l.whole.Program {
			if slices.Contains(topics, plan.SinkTopic(l.app, l.topic(id))) {
				l.past[id] = nil
				l.since.stored[id] = len(l.whole.Sinks[id].Stored())
			} else if slices.Contains(topics, l.topic(id)) {
				l.past[id] = nil
				maps.DeleteFunc(l.since.offsets, func(p client.Partition, _ int64) bool { return p.Topic == l.topic(id) })
			}
		}
		refusal = l.tryStartAll(next)
	}
	return refusal
}

// deploy replaces the program in a rolling deploy or after a stop, and follows the advice of a refusal. If that does not help, the former
// program continues.
func (l *life) deploy(next generate.Case) error {
	if l.oneIn(2) && l.roll(next) == nil {
		return nil
	}
	l.stopAll()
	err := l.tryStartAll(next)
	if says(err, "--drain") {
		l.drain()
		err = l.tryStartAll(next)
	}
	if says(err, "begins like a new store") || says(err, "the table lacks now") {
		err = l.followAdvice(next, err)
	}
	if err != nil {
		l.startAll()
	}
	return err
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
	if manifest := l.manifest(); manifest != nil {
		waiting, err := plantopic.Waiting(l.t.Context(), l.client, l.app, manifest.Places())
		l.must(err)
		if slices.ContainsFunc(waiting, deploy.Place.Drains) {
			l.t.Fatalf("after a drain, records wait in %v", waiting)
		}
	}
}

// manifest returns the plan that the app ran last, or nil.
func (l *life) manifest() *deploy.Manifest {
	manifest, err := plantopic.ReadManifest(l.t.Context(), l.client, l.app)
	l.must(err)
	return manifest
}

func migrate(l *life) {
	next := l.program
	next.Migrations++
	l.must(l.deploy(next))
}

func changeGrace(l *life) {
	programs := l.feed.Into(l.program).OtherGraces()
	if programs == nil {
		l.leaveOut("each other grace has other results")
		return
	}
	next := l.program
	next.Program = programs[l.IntN(len(programs))]
	l.must(l.deploy(next))
}

// changeGraph deploys the whole program. The app has begun without some of its steps.
func changeGraph(l *life) {
	if !l.program.Former {
		l.leaveOut("the app has all steps")
		return
	}
	next := l.program
	next.Former = false
	if l.deploy(next) != nil {
		return
	}
	// an app without state has no plan
	l.mixed = true
	l.program.Deployed = cmp.Or(l.manifest(), &deploy.Manifest{})
}

// rollBack deploys the program without the added steps. It is refused if records wait for a time in one that it doesn't drop.
func rollBack(l *life) {
	if l.program.Former {
		changeGraph(l)
		l.write()
	}
	if l.program.Former {
		return
	}
	next := l.program
	next.Former = true
	next.Returned = true
	l.mixed = true
	if err := l.deploy(next); says(err, "--drain") {
		l.t.Fatal(err)
	}
}

// canary starts one process of a program that cannot share the tasks, and removes it again. The running program must be able to restart.
func canary(l *life) {
	next := l.program
	next.Former = !next.Former
	if l.oneIn(2) {
		next.Migrations++
	}
	unchanged := l.planUnchanged()
	if p, err := l.tryStart(next, l.newDir()); err != nil {
		l.refused(err)
	} else {
		l.write()
		l.stop(p)
	}
	unchanged()
	if l.oneIn(2) {
		restart(l)
	} else {
		l.start(l.newDir())
		l.stop(l.processes[0])
	}
}

// rebuildTable deletes the changelog of a store that is derived from tables, and follows the advice. The rows then are those of the model again.
func rebuildTable(l *life) {
	steps := l.program.Derived()
	if steps == nil {
		l.leaveOut("no store is derived from tables")
		return
	}
	l.stopAll()
	l.expire()
	step := steps[l.IntN(len(steps))]
	stores := slices.DeleteFunc(l.manifest().Stores, func(s deploy.ManifestStore) bool { return !generate.BelongsTo(s.Name, step) })
	l.deleteTopics(stores[l.IntN(len(stores))].Changelog)
	l.program.Rebuilt = append(slices.Clip(l.program.Rebuilt), step)
	l.mixed = true
	l.must(l.followAdvice(l.program, l.tryStartAll(l.program)))
}

// newVersion raises the version of a step, so that its stores and those downstream are rebuilt.
func newVersion(l *life) {
	steps := l.program.Rebuildable()
	if steps == nil {
		l.leaveOut("no store can be rebuilt")
		return
	}
	step := steps[l.IntN(len(steps))]
	l.say("step %d gets a new version", step)
	err := l.deploy(l.program.WithNewVersion(step))
	for _, obstacle := range []string{"has lost its oldest records", "a rescale has left", "dead letters are waiting", "different partition counts", "was added later"} {
		if says(err, obstacle) {
			return
		}
	}
	l.must(err)
}
