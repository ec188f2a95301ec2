package deploy

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// obstacle is a reason why some stores can't be rebuilt exactly. The zero value means that there is no obstacle.
type obstacle struct {
	// why is a clause that can follow "because".
	why string
	// remedy removes the obstacle. It may be nil.
	remedy *Choice
	// onlyPostpones is set if the remedy is a manual step that leaves any other obstacle in place.
	onlyPostpones bool
	// isLoss is set if records or their fields are missing and nothing else is wrong, so that FromRetained would help.
	isLoss bool
	// loser is the operator that would lose history, or nil.
	loser *manifest.Operator
}

func because(format string, arguments ...any) obstacle {
	return obstacle{why: fmt.Sprintf(format, arguments...)}
}

// unless adds a remedy that keeps all data, and that the user has to carry out by hand.
func (o obstacle) unless(text string) obstacle {
	o.onlyPostpones = true
	return o.or(Manual("%s", text).To("keep all data", KeepsData))
}

// or adds a remedy.
func (o obstacle) or(remedy Choice) obstacle {
	o.remedy = &remedy
	return o
}

// choices returns the remedy, if there is one.
func (o obstacle) choices() []Choice {
	if o.remedy == nil {
		return nil
	}
	return []Choice{*o.remedy}
}

// rebuildToo returns the choice to rebuild a store that the deploy would otherwise keep.
func (c *Change) rebuildToo(o *manifest.Operator) Choice {
	return c.raise(o, SetVersion).To("rebuild that store too", KeepsData)
}

// obstacleFor returns the first obstacle to rebuilding the stores and outputs of some operators together.
func (c *comparison) obstacleFor(rebuilt []*manifest.Operator) obstacle {
	if c.history == nil {
		return because("this comparison has no access to the input topics").unless("use the program's --plan")
	}
	names := manifest.NamesOf(rebuilt)
	replayed := c.new.Walk(names, c.new.Dependencies)
	var found []obstacle
	for _, o := range replayed {
		found = append(found, checkReplayable(c.new, o), c.checkMigratedCopy(o, rebuilt))
	}
	for _, o := range replayed {
		if d := c.decisions[o.Store]; d != nil && d.Action == StartEmpty {
			found = append(found, because("store %q starts from now", o.Store))
		}
		if c.isSeeded(o) {
			found = append(found, because("store %q continues from its previous rows", o.Store))
		}
		if o.Role == prop.Source {
			found = append(found, c.checkNewInput(o, rebuilt, replayed), c.checkRereadable(o.Topic), c.checkRescaled(o.Topic, replayed))
		}
	}
	for _, o := range c.new.Walk(names, c.new.Feeders) {
		found = append(found, c.checkExpiry(o, rebuilt))
		if !slices.Contains(rebuilt, o) {
			found = append(found, c.checkScratchCopy(o))
		} else if o.Store != "" {
			found = append(found, c.checkAdoptable(o), c.checkFinalResults(o, rebuilt))
		}
	}
	found = append(found, c.checkCurrentRows(names), c.checkLosses(rebuilt))
	first := cmp.Or(found...)
	next := findFunc(found, func(o obstacle) bool { return o.why != "" && o.why != first.why })
	if first.onlyPostpones && next != nil {
		first.remedy.If = "you can then accept or remove the next obstacle (" + next.why + ")"
		if next.isLoss || next.remedy == nil { // the remedy only puts off a sacrifice
			first.remedy.Cost = LosesSomeData
		}
	}
	return first
}

// checkReplayable checks that an operator's results depend on nothing but its input records.
func checkReplayable(m *manifest.Manifest, o *manifest.Operator) obstacle {
	s := m.Store(o.Store)
	switch {
	case s != nil && !s.IsReplaceable():
		return because("store %q holds facts that don't come from the input", s.Name)
	case o.Calls == prop.ForAnswers:
		return because("operator %q would repeat its calls", o.Name)
	case o.Calls == prop.GlobalLookup:
		return because("operator %q looks up a global table, whose past rows are unknown", o.Name)
	case o.Clock != prop.NoClock:
		return because("operator %q uses the clock", o.Name)
	case o.Holds == prop.HoldsWindows:
		return obstacle{}
	case o.Holds == prop.HoldsSamples:
		return because("operator %q is a rollup", o.Name)
	case o.HasTimers() || o.Holds != prop.HoldsNothing:
		return because("operator %q uses timers or delays", o.Name)
	}
	return obstacle{}
}

// checkScratchCopy checks a store that the app keeps, but that is upstream of a rebuilt store. The rebuild computes a
// temporary copy of it from the whole input, and that copy must match the real store.
//
// Suppose that a count started from now and holds 5, while the whole input gives 100. A rebuilt sum of such counts
// would include 100, and would drop by 94 when the real count reaches 6.
func (c *Change) checkScratchCopy(o *manifest.Operator) obstacle {
	if o.Store == "" || !lacksRecords(c.old.Entry(manifest.StorePlace(o.Store))) || o.Forgets() || c.new.CanBeFilled(o) {
		return obstacle{}
	}
	return because("store %q lacks its earlier records", o.Store).or(c.rebuildToo(o))
}

// checkComplete checks that the inputs still have all records that a rebuilt operator needs.
func (c *comparison) checkComplete(o *manifest.Operator) obstacle {
	for _, from := range c.new.Upstream(o) {
		if former := c.recreatedInputs(from); len(former) > 0 {
			return because("store %q includes records of the recreated %s", from.Store, listOf("topic", former))
		}
	}
	if gap := checkNoGap(c.new, o, c.lossesOfReadInputs()); gap.why != "" {
		return gap
	}
	was := c.old.Store(o.Store)
	missing := c.missingUntil(o)
	if was == nil || missing == plan.NoTime {
		return obstacle{}
	}
	if areSessions(o.Windows) {
		return because("the input has lost its oldest records, and an open session in store %q can be of any age", o.Store)
	}
	if lastAffected(o.Windows, missing) >= closedUntil(c.old, was, c.history.Commits)-keepsClosedMS(was) {
		return because("the input may have lost records until %s, which windows in store %q need", plan.TimeText(missing), o.Store)
	}
	return obstacle{}
}

// lastAffected returns the last millisecond of the last window that needs a record with some event time.
func lastAffected(w *plan.Windows, time int64) int64 {
	return w.Reach(time) + max(0, w.AfterMS, w.BeforeMS)
}

// keepsClosedMS returns for how long a store keeps closed windows for queries.
func keepsClosedMS(s *manifest.Store) int64 {
	w := s.Windows
	if w == nil || areOfJoin(w) {
		return 0
	}
	needed := s.WindowSizeMS + w.GapMS + w.GraceMS
	// Sliding and sliced windows need extra retention for the partial results from which open windows are computed.
	if w.Kind == plan.SlidingWindows {
		needed += w.SizeMS
	}
	if w.Sliced {
		needed += w.SizeMS + max(1, w.AdvanceMS)
	}
	return max(0, s.RetentionMS-needed)
}

// missingUntil returns the latest event time at which the rebuild of a windowed store may lack a record, or plan.NoTime.
func (c *comparison) missingUntil(o *manifest.Operator) int64 {
	if !o.Forgets() || o.Windows == nil {
		return plan.NoTime
	}
	return latestMissing(c.new, o, c.history.Truncations)
}

// closedUntil returns the end of the last window that an existing store has closed in all partitions with open windows.
// If no partition has any, the one that is furthest ahead counts.
func closedUntil(m *manifest.Manifest, was *manifest.Store, commits Commits) int64 {
	if !hasWindows(m, was) {
		return commits.reached(was.Sources)
	}
	furthest := int64(plan.NoTime)
	slowest := int64(math.MaxInt64)
	for partition := range int(was.Partitions) {
		task := commits.OfTask(was.Sources, partition).Task
		furthest = max(furthest, task.Closed.Of(was.Name))
		if task.StreamTime != plan.NoTime && task.StreamTime >= task.Closed.Of(was.Name) {
			slowest = min(slowest, task.Closed.Of(was.Name))
		}
	}
	return min(slowest, furthest)
}

// recreatedInputs returns the topics that feed an operator's store, but have been recreated since it began. A rebuild also lacks
// the inputs that were removed from the program, but that was the user's choice.
func (c *Change) recreatedInputs(o *manifest.Operator) []string {
	isRemoved := func(topic string) bool { return !slices.Contains(c.new.InputsFeeding(o), topic) }
	return slices.DeleteFunc(c.missingInputs(o), isRemoved)
}

// missingInputs returns the topics whose records an operator's store includes, but a rebuild wouldn't read.
func (c *Change) missingInputs(o *manifest.Operator) []string {
	if !c.existed(o) {
		return nil
	}
	return inputsMissingFrom(c.new.CompleteEntry(o), c.old.Entry(manifest.StorePlace(o.Store)), o)
}

// isRecreated reports whether a topic is known to have a different ID than in an earlier manifest.
func (c *Change) isRecreated(topic string, role manifest.Role) bool {
	t := manifest.Topic{Topic: topic, Role: role}
	was := cmp.Or(c.old.SameTopic(t), &t).ID
	now := cmp.Or(c.new.SameTopic(t), &t).ID
	return was != "" && now != "" && was != now
}

// checkRereadable checks that an input's records below the committed offsets are the ones that the app has processed.
func (c *comparison) checkRereadable(topic string) obstacle {
	now := c.new.Input(topic)
	if now.SkipsByClock {
		return because("topic %s is read with StartLatest or MaxAhead, so the records it accepts depend on the clock", topic)
	}
	isEvents := c.new.ReadsEvents(topic)
	if isEvents && c.isCrossingSplit(now) {
		return because("the app is still reading the events in topic %s from before its rescale", topic).
			unless("run the previous program until it has caught up (if it waits at an unknown event, first deploy only that event's type)")
	}
	for _, commit := range c.history.Commits[topic] {
		input := commit.Checkpoint.Input
		if input.Unsorted != nil && input.Unsorted.DisorderMS != now.DisorderMS {
			return because("the Disorder of topic %s has changed too", topic).unless("change the Disorder in a separate deploy")
		}
	}
	return obstacle{}
}

// isCrossingSplit reports whether some task has yet to take over its keys' earlier events after a rescale. A rebuild
// always reads all of those, so it would get ahead of the app.
func (c *comparison) isCrossingSplit(events *manifest.Topic) bool {
	commits := c.history.Commits[events.Topic]
	var knowsAnyRescale bool
	var tasksUpToDate int32
	for partition, commit := range commits {
		split := commit.Checkpoint.Input.Split
		if split.Inherits(int32(partition)) {
			return true
		}
		knowsAnyRescale = knowsAnyRescale || split.To > 0
		if split.To >= events.Partitions {
			tasksUpToDate++
		}
	}
	// A rescale at least doubles the partitions, so an app that was stopped at that time has offsets in at most half.
	hasMissedRescale := c.hasRead(events.Topic) && 2*int32(len(commits)) <= events.Partitions
	return hasMissedRescale || (knowsAnyRescale && tasksUpToDate < events.Partitions)
}

// checkAdoptable checks that the app could take over the rebuilt changelog: the partition counts must match, and the
// store must not have been Permanent.
func (c *Change) checkAdoptable(o *manifest.Operator) obstacle {
	now := c.new.Store(o.Store)
	upstream := c.new.Upstream(o)
	var tasks int32
	for _, from := range upstream {
		if topic := c.new.TopicOf(*from); slices.Contains(now.Sources, topic) {
			tasks = max(tasks, c.new.PartitionsOf(topic))
		}
	}
	if was := c.old.AnyStore(o.Store); was != nil && was.Permanent {
		return because("store %q was Permanent", o.Store)
	}
	if tasks != now.Partitions {
		return because("the tasks of store %q read topics with different partition counts", now.Name)
	}
	return obstacle{}
}

// checkFinalResults checks that a rebuilt store will emit every result that the previous store still owes.
func (c *comparison) checkFinalResults(o *manifest.Operator, rebuilt []*manifest.Operator) obstacle {
	was := c.old.Store(o.Store)
	if areJoins(was, c.new.Store(o.Store)) {
		return c.checkJoinResults(was, o, rebuilt)
	}
	if was == nil || was.Holds == prop.HoldsNothing {
		return obstacle{}
	}
	// If the deploy removes OnWindowClose, a window that is open now would be emitted only if it is updated again. A
	// table output still receives it as a correction, but a stream output could miss it.
	stopsEmitting := !o.Final() && len(c.new.OutputsOf(o).Streams) > 0
	// A rebuild can keep fixed windows open, but sessions close for each record separately.
	if stopsEmitting || PinnedStore(c.old, c.new, o.Store) == nil || o.Windows.GapMS < was.Windows.GapMS {
		return because("some records that wait in store %q would never get a result", o.Store).or(replaceWithoutGap(was))
	}
	return c.checkWindowsUpstream(was, o, rebuilt)
}

// checkWindowsUpstream checks that a store with final results receives its input as early as before. If a join upstream is
// widened, its results come later, and can belong to a window that has been emitted. The window's output is unaffected, but a
// store downstream would be rebuilt from an incomplete window.
func (c *Change) checkWindowsUpstream(was *manifest.Store, o *manifest.Operator, rebuilt []*manifest.Operator) obstacle {
	feedsRebuilt := overlaps(c.new.Behind(o.Name)[1:], rebuilt)
	for _, from := range c.new.Walk(o.Senders(), (*manifest.Operator).Senders) {
		before := c.old.Store(from.Store)
		hasNewWindows := before == nil || before.Windows.String() != from.Windows.String()
		if feedsRebuilt && from.Final() && hasNewWindows {
			return because("the new windows of %q could reach store %q after it has closed its own", from.Name, o.Store).or(replaceWithoutGap(was))
		}
	}
	return obstacle{}
}

// hasOtherKeys reports whether a store's key type or windows have changed.
func hasOtherKeys(was, now *manifest.Store) bool {
	keysOf := func(s *manifest.Store) contents {
		return contents{key: s.Key, types: slices.DeleteFunc(slices.Clone(s.Types), func(t plan.StoredType) bool { return !t.Key })}
	}
	return len(typeChanges(keysOf(was), keysOf(now))) > 0 || was.Windows.String() != now.Windows.String()
}

// lacksRecords reports whether a store is known to lack records that the app has processed.
func lacksRecords(e manifest.Entry) bool { return e.MissedUntil != plan.NoTime || e.BeganLate }
