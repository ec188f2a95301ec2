package startup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// A cluster that was restored from a backup has a new ID, but keeps its topics' IDs. Checkpoints hold both IDs, so an app
// recognizes a restore without asking the brokers. A mirrored copy looks different, because its topics have new IDs.
//
// The app's own data needs no repair. Other systems are ahead, though, and the cluster may only be a rehearsal. So an app
// that touches other systems doesn't start until the operator has confirmed. The first process that runs records the
// restore in the ledger (see [manifest.Restore]), and no other process asks again.

// checkRestore sets change.RestoredTo if the app has yet to run on a restored cluster. It returns a [report.HistoryError]
// if that needs the operator's confirmation.
func (c *Checker) checkRestore(ctx context.Context, old *manifest.Manifest, change *deploy.Change, commits deploy.Commits) error {
	if c.Follower != nil { // a rebuild has no effects, and its app has made this check
		return nil
	}
	cluster, err := c.Client.ClusterID(ctx)
	if err != nil || cluster == old.Restore.Cluster {
		return err
	}
	isRestored, lastCommit, err := c.findRestore(ctx, cluster, commits)
	if err != nil || !isRestored {
		return err
	}
	if err := c.checkRestoredOffsets(ctx, old, commits); err != nil {
		return err
	}
	change.RestoredTo = cluster
	consequences := c.consequencesOfRestore(change)
	if len(consequences) == 0 || c.AcceptLostRecords {
		return nil
	}
	what := "the cluster was restored from a backup"
	if lastCommit > 0 {
		what += " in which the app's last commit is from " + time.Unix(lastCommit, 0).UTC().Format(time.RFC3339)
	}
	what += ". Other systems may have the only copy of newer data, so the app has changed nothing there. If it continues:\n"
	for _, consequence := range consequences {
		what += "  - " + consequence + "\n"
	}
	return &report.HistoryError{
		What: what + "If this is a rehearsal, point the app at copies of those systems first. Otherwise, save what you need from them",
		Do:   "then confirm by starting one process with --accept-lost-records (Config.AcceptLostRecords); see docs/operations/apps-after-restore.md",
	}
}

// checkRestoredOffsets returns a [report.HistoryError] if a partition that the app reads has records, but no offset.
//
// A damaged backup can lose the offsets of an idle task, and keep those that busy tasks have committed later.
// [Checker.CheckOffsets] only notices if all offsets are gone.
func (c *Checker) checkRestoredOffsets(ctx context.Context, old *manifest.Manifest, commits deploy.Commits) error {
	if c.AcceptLostRecords {
		return nil
	}
	read, _, _ := c.Topics.Plan().Topics(c.App)
	found, err := c.Client.Topics(ctx, read...)
	if err != nil {
		return err
	}
	var uncommitted []client.Partition
	for _, name := range read {
		if found[name] == nil || !old.Uses(name) {
			continue
		}
		for _, p := range found[name].All() {
			if !commits.Has(name, p.Partition) {
				uncommitted = append(uncommitted, p)
			}
		}
	}
	starts, ends, err := c.Client.Bounds(ctx, uncommitted, true)
	uncommitted = slices.DeleteFunc(uncommitted, func(p client.Partition) bool { return starts[p] == ends[p] })
	if err != nil || len(uncommitted) == 0 {
		return err
	}
	return &report.HistoryError{
		What: fmt.Sprintf("the cluster was restored from a backup in which the app has no offsets for %v, so it would read them from their beginning", uncommitted),
		Do: fmt.Sprintf("if the restore has lost records of __consumer_offsets, start the app over with `leat app reset %s`; "+
			"otherwise the app had not read them yet, so start once with --accept-lost-records (Config.AcceptLostRecords)", c.App),
	}
}

// findRestore reports whether any of the program's checkpoints were committed before the cluster was restored. lastCommit
// is the time of the newest such commit in Unix seconds, or 0 if that is unknown.
func (c *Checker) findRestore(ctx context.Context, cluster string, commits deploy.Commits) (isRestored bool, lastCommit int64, err error) {
	read, _, _ := c.Topics.Plan().Topics(c.App)
	isSuspect := func(commit checkpoint.Commit) bool { return commit.Checkpoint.Provenance.IsFromOtherCluster(cluster) }
	suspects := slices.DeleteFunc(slices.Clone(read), func(topic string) bool { return !slices.ContainsFunc(commits[topic], isSuspect) })
	ids, err := c.IDs.LookUp(ctx, suspects...)
	for name, id := range ids {
		for _, commit := range commits[name] {
			if commit.Checkpoint.IsFor(id.Topic) && isSuspect(commit) {
				isRestored = true
				lastCommit = max(lastCommit, commit.Checkpoint.Provenance.At)
			}
		}
	}
	return isRestored, lastCommit, err
}

// consequencesOfRestore says what may be repeated or lost in each system that the program touches.
func (c *Checker) consequencesOfRestore(change *deploy.Change) (lines []string) {
	p := c.Topics.Plan()
	for _, feed := range p.Feeds {
		if feed.IsLocal() { // standard input isn't another system
			continue
		}
		lines = append(lines, fmt.Sprintf("Source %q %s.", feed.Name, feed.AfterRestore()))
	}
	convergences := change.Convergences()
	for _, sub := range p.SubTopologies {
		for _, sink := range sub.Sinks {
			if sink.Target != nil {
				lines = append(lines, describeRestoredSink(sink, convergences[sink.FullName(c.App)]))
			}
		}
	}
	for _, entity := range p.Entities {
		if slices.ContainsFunc(entity.Types, func(t entityinfo.Type) bool { return t.Kind == entityinfo.CallKind }) {
			lines = append(lines, fmt.Sprintf("Entity %q will repeat its unfinished calls with the same IDs. It has forgotten the calls that "+
				"it began later, and may make them again with new IDs.", entity.Name))
		}
	}
	for _, o := range c.Topics.Manifest().Operators {
		if o.Role != prop.Sink && (o.Calls == prop.ForEffects || o.Calls == prop.ForAnswers) {
			lines = append(lines, fmt.Sprintf("Operator %q will repeat its calls for the records that it had not finished by then.", o.Name))
		}
	}
	return lines
}

func describeRestoredSink(sink plan.Sink, convergence manifest.Convergence) string {
	subject := fmt.Sprintf("Sink %q", sink.Operator)
	if sink.Target.Destination != "" {
		subject += " (" + sink.Target.Destination + ")"
	}
	switch {
	case convergence == manifest.Swept && sink.Target.Sweep != nil:
		return subject + " will overwrite its rows with the restored ones, and delete all rows that the app doesn't have, whoever wrote them."
	case convergence == manifest.Continues:
		return subject + " keeps the newer results that it has. It may receive some of them again, or other results in their place."
	}
	return subject + " will overwrite its rows with the restored ones. Rows that were only added later will remain."
}
