package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Irreversible begins each warning from [Comparison.WarnIfIrreversible].
const Irreversible = "starting the previous program won't undo this deploy"

// IrreversibleAfterCrash begins the warning for a deploy that can be undone only if its program finishes its work in progress.
const IrreversibleAfterCrash = "if this program crashes or gets stuck, a rollback may be refused"

// WarnIfIrreversible adds a warning for each reason why a rollback would be refused or lose state. It finds them by recording the
// deploy in a copy of the ledger, and comparing the two programs in reverse. history is the comparison's, and may be nil.
func (c *Comparison) WarnIfIrreversible(history *History) {
	if !c.Running.IsRecorded() || ClassOf(c.Differences) == Incompatible || c.Running.programID() == c.Program.programID() {
		return
	}
	if c.Program.ranBefore(c.Running) && !c.Running.Previous.WasUndone {
		return // this deploy is itself the rollback
	}
	if c.Running.hasLostStore() {
		return // the manifest no longer describes a whole program
	}
	later := *cmp.Or(history, &History{})
	deployed := c.recordedCopy(later.Commits)
	later.Commits = later.Commits.advanced(deployed)
	later.LostTombstones = nil
	previous := *c.Running
	previous.Ledger = Ledger{}
	reverse := NewComparison(deployed, &previous, &later)
	c.rewrittenByRollback = reverse.RewrittenTopics()

	var warned []string
	warn := func(operator, why string) {
		if !slices.Contains(warned, operator) {
			warned = append(warned, operator)
			c.Differences = append(c.Differences, Difference{Class: Warning, Operator: operator, What: Irreversible + ": " + why})
		}
	}
	for _, d := range reverse.Differences {
		losesRecords := func(p Place) bool { return !p.Drains() && !d.Dropped && d.Abandons(p) }
		if d.Class == Incompatible {
			warn(d.Operator, d.What)
		} else if slices.ContainsFunc(deployed.Places(), losesRecords) {
			warn(d.Operator, d.What+", but records may be waiting in it")
		}
	}
	for _, d := range reverse.Decisions {
		if d.Action == StartEmpty && d.obstacle.why != "" && find(previous.Stores, d.Store).isReplaceable() {
			warn(find(previous.Stores, d.Store).Operator, "its store would start empty, because "+d.obstacle.why)
		}
	}
	for _, sink := range previous.sinks() {
		if previous.needsCollector(sink) && deployed.collects(sink, c.Running) && !reverse.Program.collects(sink, deployed) {
			warn(sink.Name, "the output would keep this program's results, until you raise its topology.Version")
		}
	}
	for _, was := range previous.Entities {
		if t, found := deployed.eventUnknownTo(was); found {
			warn(was.Name, "that program can't read the "+t.String()+" once this one has recorded it")
		}
	}
	if operator, why := reverse.whyNeedsCleanStop(); why != "" && len(warned) == 0 {
		c.Differences = append(c.Differences, Difference{
			Class: Warning, Operator: operator, What: IrreversibleAfterCrash + ": " + why, Do: "to have another way back, take a savepoint first",
		})
	}
}

// whyNeedsCleanStop returns the first reason why a deploy can be refused if the running program stops in the middle of its
// work. why is "" if there is none.
func (c *Comparison) whyNeedsCleanStop() (operator, why string) {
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
			store := find(c.Program.Operators, name).Store
			return name, fmt.Sprintf("store %q must have emitted all results that are due", store)
		}
	}
	return "", ""
}

// RewrittenByRollback returns the [Comparison.RewrittenTopics] of the rollback that [Comparison.WarnIfIrreversible] has predicted.
func (c *Comparison) RewrittenByRollback() []string { return c.rewrittenByRollback }

// recordedCopy returns the manifest that the deploy would record.
func (c *Comparison) recordedCopy(commits Commits) *Manifest {
	m := *c.Program
	m.Stores = slices.Clone(m.Stores)
	m.Repartitions = slices.Clone(m.Repartitions)
	for i := range m.Repartitions {
		m.Repartitions[i].InFlight = nil
	}
	m.Succeed(c.Running, commits)
	return m.withChangelogsOf(&m)
}

// advanced returns the commits after a program has finished its backfills, and has read one more record in each partition.
func (c Commits) advanced(m *Manifest) Commits {
	later := Commits{}
	for topic, partitions := range c {
		later[topic] = slices.Clone(partitions)
	}
	for _, t := range slices.Concat(m.Topics, m.Repartitions) {
		for partition := int32(0); t.Role != "sink" && partition < t.Partitions; partition++ {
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
func (m *Manifest) eventUnknownTo(was entityinfo.Entity) (entityinfo.Type, bool) {
	for _, now := range m.Entities {
		for _, t := range now.Types {
			if _, misreads := was.Change(t); misreads && now.Name == was.Name && t.Kind == entityinfo.EventKind {
				return t, true
			}
		}
	}
	return entityinfo.Type{}, false
}
