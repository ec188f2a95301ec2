package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Rollback is the verdict on starting the previous program again after a deploy. It assumes that the input since the deploy is
// still retained, and that the app hasn't been rescaled or pruned.
type Rollback string

// The verdicts, from best to worst.
const (
	RollbackWorks Rollback = "works"
	// RollbackNeedsDrain works too, but only if the programs finish their records in flight, as they normally do at a stop.
	RollbackNeedsDrain Rollback = "needs drain"
	// RollbackIncomplete is accepted, but a store starts empty, or an output keeps the newer program's results.
	RollbackIncomplete Rollback = "incomplete"
	// RollbackRefused is refused while the newer program is running.
	RollbackRefused Rollback = "refused"
)

// Irreversible begins the warnings for [RollbackIncomplete] and [RollbackRefused].
const Irreversible = "starting the previous program won't undo this deploy"

// NeedsRollbackVerdict reports whether the deploy is accepted, and replaces a program that could return.
func (c *Comparison) NeedsRollbackVerdict() bool {
	if !c.Running.IsRecorded() || hasLostStore(c.Running) || ClassOf(c.Differences) == Incompatible {
		return false
	}
	return !c.Change.isRollback() && programID(c.Running) != programID(c.Program)
}

// JudgeRollback sets c.Rollback, and explains any verdict but the best. It records the deploy in a copy of the ledger, and
// then judges the previous program like any other that replaces a running one. history may be nil.
func (c *Comparison) JudgeRollback(history *History) {
	if !c.NeedsRollbackVerdict() {
		return
	}
	reverse := c.reversed(history, c.Change.LeftInFlight)
	deployed, previous := reverse.Running, reverse.Program
	c.RewrittenByRollback = reverse.Rewritten
	drainer, whyDrain := reverse.whyNeedsDrain()
	reverse.JudgeLosses(FormerRunning(Structure(deployed) != Structure(previous)), nil)

	c.Rollback = RollbackWorks
	for _, d := range reverse.Decisions {
		if d.Action == StartEmpty && d.obstacle.why != "" && previous.Store(d.Store).IsReplaceable() {
			c.WarnOfRollback(RollbackIncomplete, previous.Store(d.Store).Operator, "its store would start empty, because "+d.obstacle.why)
		}
	}
	for _, sink := range previous.Sinks() {
		if needsCollector(previous, sink) && c.Change.collects(sink) && !reverse.Change.collects(sink) {
			c.WarnOfRollback(RollbackIncomplete, sink.Name, "the output would keep this program's results, until you raise its topology.Version")
		}
	}
	for _, d := range Refusals(reverse.Differences) {
		c.WarnOfRollback(RollbackRefused, d.Operator, d.What)
	}
	for _, was := range previous.Entities {
		if t, found := eventUnknownTo(deployed, was); found {
			c.WarnOfRollback(RollbackRefused, was.Name, "that program can't read the "+t.String()+" once this one has recorded it")
		}
	}
	if c.Rollback != RollbackWorks {
		return
	}
	if refused := Refusals(c.reversed(history, manifest.TopicsOf(c.PlacesToNote())).Differences); refused != nil {
		c.noteDrain(refused[0].Operator, "the previous program finishes its records in flight before this deploy",
			"if it has been killed, first run it with --drain; the log will warn you if it has left any records")
	}
	if whyDrain != "" {
		c.noteDrain(drainer, "this program finishes its records in flight before the rollback",
			"if it is killed or stuck, run it with --drain before such a rollback, because "+whyDrain)
	}
}

// noteDrain sets the verdict [RollbackNeedsDrain]. A killed process counts as running until its session ends, so the
// condition can be false already.
func (c *Comparison) noteDrain(operator, condition, hint string) {
	c.Rollback = RollbackNeedsDrain
	c.Differences = append(c.Differences, Difference{Class: Safe, Operator: operator, What: "a rollback will work only if " + condition, Do: hint})
}

// WarnOfRollback sets the verdict, and adds a warning with the reason.
func (c *Comparison) WarnOfRollback(verdict Rollback, operator, why string) {
	c.Rollback = verdict
	c.Differences = append(c.Differences, Difference{Class: Warning, Operator: operator, What: Irreversible + ": " + why})
}

// reversed returns the comparison that a rollback would make, if the running program leaves records in some topics.
func (c *Comparison) reversed(history *History, leftInFlight []string) *Comparison {
	later := *cmp.Or(history, &History{})
	change := *c.Change
	change.LeftInFlight = leftInFlight
	change.new = c.Program.Clone()
	for i := range change.new.Repartitions {
		change.new.Repartitions[i].InFlight = nil
	}
	deployed := change.Succeed(later.Commits).Manifest()
	later.Commits = later.Commits.advanced(deployed)
	later.LostTombstones = nil
	later.LostDeletions = nil

	previous := c.Running.Clone()
	previous.Ledger = manifest.Ledger{}
	for i, t := range previous.Topics {
		if now := c.Program.SameTopic(t); now != nil { // a recorded manifest lacks the facts that each start reads from the cluster
			previous.Topics[i].Compacted = now.Compacted
			previous.Topics[i].Formats = now.Formats
		}
	}
	return NewComparison(withChangelogsOf(deployed, deployed), previous, &later)
}

// whyNeedsDrain returns the first reason why a deploy can be refused if the running program stops in the middle of its
// work. why is "" if there is none.
func (c *Comparison) whyNeedsDrain() (operator, why string) {
	for _, d := range c.Differences {
		if !d.Dropped && slices.ContainsFunc(c.Running.DrainablePlaces(), d.Abandons) {
			return d.Operator, d.What
		}
	}
	if c.Rebuild == nil {
		return "", ""
	}
	for _, name := range c.Rebuild.Operators { // see CheckSeamless in package cut
		pin := c.Rebuild.Closing[name]
		emitsInSteps := pin.MustMatch && (pin.Serving.Windows.Sliced || areOfJoin(pin.Serving.Windows))
		if emitsInSteps || c.Rebuild.Expiring[name].MustMatch {
			store := c.Program.Operator(name).Store
			return name, fmt.Sprintf("store %q must have emitted all results that are due", store)
		}
	}
	return "", ""
}

// advanced returns the commits after a program has finished its backfills, and has read one more record in each partition.
func (c Commits) advanced(m *manifest.Manifest) Commits {
	later := Commits{}
	for topic, partitions := range c {
		later[topic] = slices.Clone(partitions)
	}
	for _, t := range slices.Concat(m.Topics, m.Repartitions) {
		for partition := int32(0); t.Role != manifest.Sink && partition < t.Partitions; partition++ {
			commit := checkpoint.Commit{Checkpoint: checkpoint.Initial()}
			if int(partition) < len(c[t.Topic]) {
				commit = c[t.Topic][partition]
			}
			commit.Checkpoint.Task.Commits++
			commit.Checkpoint.Work.Deployed = checkpoint.Deployed{Backfilled: m.Generation}
			later.Add(t.Topic, partition, commit.Offset+1, commit.Checkpoint)
		}
	}
	return later
}

// eventUnknownTo returns one of the program's event types that an earlier version of the entity would misread.
func eventUnknownTo(m *manifest.Manifest, was entityinfo.Entity) (entityinfo.Type, bool) {
	for _, now := range m.Entities {
		for _, t := range now.Types {
			if _, misreads := was.Change(t); misreads && now.Name == was.Name && t.Kind == entityinfo.EventKind {
				return t, true
			}
		}
	}
	return entityinfo.Type{}, false
}
