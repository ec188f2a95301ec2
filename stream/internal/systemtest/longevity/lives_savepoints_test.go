package longevity

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/stream/report"
)

// This file contains the steps that restore or move an app or its broker.

// save writes a savepoint of the stopped app, and returns its directory. Unless it retires the app, that changes nothing.
func (l *life) save(options admin.SaveOptions) string {
	dir := l.newPath("savepoint")
	unchanged := l.unchanged()
	l.say("the options of the save are %+v", options)
	saved := false
	save := func(ctx context.Context, cfg stream.Config) (err error) {
		if !saved { // a kill can come when the command has nothing more to do
			_, err = admin.Save(ctx, cfg, dir, options)
			saved = err == nil
		}
		return err
	}
	if options.WholeTopics { // the app's user may not read the outputs
		save = l.namingTopics(save)
	}
	l.must(l.command("save", 60, save))
	if !options.Retire {
		unchanged()
	}
	return dir
}

// restore restores a savepoint, and returns what a dry run has announced.
func (l *life) restore(dir string) *report.Restore {
	unchanged := l.unchanged()
	var announced report.Restore
	dryRun := true
	restore := func(ctx context.Context, cfg stream.Config) error {
		restored, err := admin.Restore(ctx, cfg, dir, admin.RestoreOptions{DryRun: dryRun})
		if err == nil && dryRun {
			announced = *restored
		}
		return err
	}
	if isNewCluster := len(l.partitionsOf()) == 0; isNewCluster { // the app's user may not create the inputs and outputs
		restore = l.namingTopics(restore)
	}
	err := restore(l.t.Context(), l.config("dry-run", newLine(0)))
	if l.acceptsCalls(err) {
		err = restore(l.t.Context(), l.config("dry-run", newLine(0)))
	}
	l.must(err)
	unchanged()
	l.say("announced: %+v", announced)
	dryRun = false
	l.must(l.command("restore", 30, restore))
	return &announced
}

func undoAnyStep(l *life) {
	l.undoWithSavepoint(func() { []func(*life){restart, migrate, rescale, reset, change}[l.IntN(5)](l) })
}

// undoWithSavepoint saves the app, runs another step, and restores the savepoint. Apart from output written in
// between, the results must match the model.
func (l *life) undoWithSavepoint(step func()) {
	l.stopAll()
	dir := l.save(admin.SaveOptions{WholeTopics: l.oneIn(4)})
	kept := l.allStored()
	program := l.program
	mark := l.feed.Mark()
	resets := l.resets
	partitions := l.partitions
	l.countFromNow(kept)
	atSave, offsets := l.since, l.committed()

	l.startAll()
	l.write()
	before := l.step
	step()
	l.step = before
	l.say("the step is undone")
	l.stopAll()
	l.produce(l.feed.Ties())
	l.expire()
	l.checkSoFar()

	// A target that was behind at the save has caught up since. It must not get the records again that its writer had announced by then.
	for id, target := range l.whole.Sinks {
		stored := target.Stored()
		if l.resets > resets {
			stored = stored[:l.since.stored[id]]
		}
		for _, r := range stored[atSave.stored[id]:] {
			p := client.Partition{Topic: plan.SinkTopic(l.app, l.topic(id)), Partition: r.Partition}
			known, err := checkpoint.DecodeSink(offsets[p].Metadata)
			l.must(err)
			if r.Offset < known.Limit {
				kept[id] = append(kept[id], r)
			}
		}
	}
	announced := l.restore(dir)
	l.program = program
	l.isRestored = true
	if l.resets == resets {
		l.checkAnnounced(announced.Outputs, kept)
	}
	l.countFromNow(kept)
	l.feed.Return(mark, false)
	l.mixed = true
	l.write()
	if l.partitions == partitions {
		l.startAll()
	} else {
		l.startWithPartitions(l.partitions)
	}
}

// move moves the app to a new cluster. The results on both clusters together are those of the model.
func move(l *life) {
	built := l.build(l.program)
	exported := l.export(built)
	l.stopAll()
	whole := l.oneIn(2) || l.feed.Compacted() != nil
	dir := l.save(admin.SaveOptions{Retire: true, WholeTopics: whole})
	results := l.allStored()
	if err := l.tryStartAll(l.program); !errors.As(err, new(*report.HistoryError)) {
		l.t.Fatalf("the start of the retired app has ended with %v", err)
	}
	l.step.refused--
	outputs := map[string]int{}
	for id := range results {
		if l.program.Has(id) && !l.whole.Program[id].How.Sink && whole {
			outputs[l.topic(id)] = len(l.read(l.topic(id), nil))
		}
	}
	l.useCluster(l.kafka)
	l.kafka = ""
	l.grant(built, exported)
	for _, former := range l.formerPlans { // their topics move too, so the guide asks for this
		l.grant(former.built, former.file)
	}
	l.restore(dir)
	l.expire()
	for topic, want := range outputs {
		if got := len(l.read(topic, nil)); got != want {
			l.t.Fatalf("topic %s had %d records, and has %d after the move", topic, want, got)
		}
	}
	l.createTopics() // those that only another version of the program uses
	l.countFromNow(results)
	l.mixed = l.mixed || !whole
	l.truncated = l.truncated || !whole
	l.write()
	l.startAll()
}

// restoreBroker replaces the broker by a backup, while the app runs or is stopped. The input since the backup is lost, and the results are
// those of the model without it. Only the targets of sinks keep later results. The app then stops, and continues with AcceptLostRecords.
func restoreBroker(l *life) {
	if l.broker == nil {
		l.leaveOut("the cluster is not Leat")
		return
	}
	keepsRunning := l.oneIn(2)
	if keepsRunning {
		l.settle() // a process that continues must be able to finish its input
	}
	instant := backups.AwaitAs(l.t, l.client)
	l.say("the broker has written a backup")
	mark := l.feed.Mark()
	l.write()
	if l.oneIn(2) {
		l.settle()
	}
	if !keepsRunning {
		l.stopAll()
	}
	l.produce(l.feed.Ties())
	running := l.processes
	l.processes = nil // they may end
	lost := l.backup
	l.backup = l.newPath("backup")
	l.broker = backups.Restore(l.t, l.broker, lost, instant, l.brokerOptions()...)
	l.say("the broker is back at the backup")
	l.feed.Return(mark, true)
	l.meetRestoredBroker(running)
	l.continueAfterLoss()
}

// meetRestoredBroker waits until each process that was running during the restore has ended, or has processed further input. Then it kills them.
func (l *life) meetRestoredBroker(running []*process) {
	if len(running) == 0 {
		return
	}
	l.write()
	l.dirs = nil
	for _, p := range running {
		l.await(p.name+" has ended or continues", func() bool { return p.ended() || l.hasProcessed(p) })
		if p.ended() {
			l.refused(p.err)
			if !errors.As(p.err, new(*report.HistoryError)) {
				l.t.Fatal(p.err)
			}
		}
		l.dirs = append(l.dirs, p.dir)
	}
	for _, p := range running {
		l.kill(p)
	}
}

// continueAfterLoss starts the stopped app on the restored broker.
func (l *life) continueAfterLoss() {
	atLoss := map[int]int{}
	for id, target := range l.whole.Sinks {
		atLoss[id] = len(target.Stored())
	}
	l.expire()
	l.write()
	l.settings.IdleTimeout = shortIdleTime
	p := l.launch(l.program, l.dirs[0], 0)
	l.await(p.name+" has ended or continues", func() bool { return p.ended() || l.hasProcessed(p) })
	if p.ended() {
		l.refused(p.err)
		if !says(p.err, "--accept-lost-records") {
			l.t.Fatal(p.err)
		}
	}
	l.kill(p)
	l.settings.AcceptLostRecords = l.step.refused > 0 || len(l.whole.Sinks) > 0 // a sink can notice the loss later
	l.startAll()
	l.settle()
	l.stopAllBy(l.retire) // a kill could come before the sinks have accepted their loss
	l.expire()
	l.settings.AcceptLostRecords = false

	// Of its earlier records, those count which the topic of the sink still has, and which the target has not got again.
	results := l.allStored()
	for id, target := range l.whole.Sinks {
		if !l.program.Has(id) {
			continue
		}
		inTopic, stored := l.read(plan.SinkTopic(l.app, l.topic(id)), nil), target.Stored()
		earlier, later := stored[l.since.stored[id]:atLoss[id]], stored[atLoss[id]:]
		results[id] = slices.Concat(l.past[id], slices.DeleteFunc(earlier, func(r generate.Stored) bool {
			same := func(other generate.Stored) bool {
				return other.Partition == r.Partition && other.Offset == r.Offset && other.Timestamp == r.Timestamp && bytes.Equal(other.Value, r.Value)
			}
			return !slices.ContainsFunc(inTopic, same) || slices.ContainsFunc(later, same)
		}), later)
	}
	l.countFromNow(results)
	l.startAll()
}
