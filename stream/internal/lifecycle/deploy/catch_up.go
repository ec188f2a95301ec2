package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// This file lets the previous program return without an edit.
//
// Suppose that a deploy replaced a total at offset 100, and that the app is now at offset 130. The retired store still has the
// results of the first 100 records, even if retention has deleted those. So the rollback's rebuild copies that store's rows,
// and then applies only the 30 later records. docs/contributing/decisions/rollbacks.md gives the reasons for this design.

// returnMode says what a comparison does with the stores that the last deploy has retired. Stores can catch up in the modes
// from catchUpIncomplete on.
type returnMode int

const (
	// asNewProgram ignores them. In all other modes, the program continues as the app's previous one, so its options express
	// no new wishes.
	asNewProgram returnMode = iota
	// recomputeAll lets no store catch up.
	recomputeAll
	// catchUpIncomplete lets only the stores catch up that [Change.incompleteMigrations] returns.
	catchUpIncomplete
	// catchUpAll lets as many stores as possible catch up.
	catchUpAll
	// catchUpAndRefill is like catchUpAll, but the derived tables are refilled from the tables that catch up.
	catchUpAndRefill
)

func (m returnMode) returns() bool { return m != asNewProgram }

// triedAt returns the least shortfall that justifies falling back to a mode.
func (m returnMode) triedAt() shortfall {
	if m == catchUpAndRefill {
		return refusesStore
	}
	return lacksHistory
}

// returnModes lists the modes that suit a change, beginning with the preferred one.
//
// A rollback prefers to catch up. A version that was itself rolled back prefers to start afresh, because somebody may have fixed
// its functions in the meantime. But it doesn't migrate rows that are known to lack records which it had processed.
//
// Suppose that a retired total feeds a JoinForeign with a kept table. The join can't catch up, because the kept table's past
// is unknown. As a rollback's last resort, only the total catches up, and the join is refilled from both tables' rows.
func (c *Change) returnModes() []returnMode {
	switch {
	case !c.ranBefore():
		return []returnMode{asNewProgram}
	case c.isRollback():
		return []returnMode{catchUpAll, recomputeAll, catchUpAndRefill}
	case len(c.incompleteMigrations()) > 0:
		return []returnMode{asNewProgram, catchUpIncomplete, catchUpAll}
	}
	return []returnMode{asNewProgram, catchUpAll}
}

// decideStores returns a comparison that has a decision for each store. It uses the first mode with the least shortfall.
func decideStores(change *Change, history *History) (best *comparison) {
	for _, mode := range change.returnModes() {
		if best != nil && best.shortfall() < mode.triedAt() {
			break
		}
		c := &comparison{Change: change, history: history, mode: mode, inFlight: map[string]plan.InFlight{}}
		c.decide()
		isConsistent := mode != catchUpAndRefill || c.derivedTablesAgree()
		if best == nil || (c.shortfall() < best.shortfall() && isConsistent) {
			best = c
		}
	}
	return best
}

// incompleteMigrations returns the stores' operators whose migration would lack records that the app had processed, along with
// the operators that feed them or must agree with them.
func (c *Change) incompleteMigrations() (operators []*ManifestOperator) {
	for _, o := range c.new.storeOperators() {
		if c.old.lacksAcceptedRecords(o.Store) && c.migrates(c.definitions(o)) {
			operators = append(operators, c.new.walk(namesOf(c.new.beginTogether(o)), c.new.feeders)...)
		}
	}
	return operators
}

// derivedFromCatchUps returns the operators whose stores must agree with one that catches up.
func (c *comparison) derivedFromCatchUps() (derived []*ManifestOperator) {
	for _, o := range c.storesWith(CatchUp) {
		derived = append(derived, c.new.beginTogether(o)[1:]...)
	}
	return derived
}

// derivedTablesAgree reports whether each table that derives from a store that catches up will match that store's rows.
func (c *comparison) derivedTablesAgree() bool {
	if lacks(c.storesWith(CatchUp, Refill), c.derivedFromCatchUps()) {
		return false
	}
	return !slices.ContainsFunc(c.fillsFromCopies(), func(b plan.Backfill) bool {
		return b.Unreached != nil || find(c.new.Stores, b.Store).isVersioned()
	})
}

// fillsFromCopies returns [Seeds.Fills].
func (c *comparison) fillsFromCopies() []plan.Backfill {
	refilled := c.storesWith(Refill)
	fills := c.new.firstBackfills(func(o *ManifestOperator) bool { return slices.Contains(refilled, o) })
	return slices.DeleteFunc(fills, func(b plan.Backfill) bool { return c.decisions[b.Store].Action != CatchUp })
}

// mayRefill reports whether an operator's store may be refilled from tables that catch up.
func (c *comparison) mayRefill(o *ManifestOperator) bool {
	return c.mode == catchUpAndRefill && c.new.canBeFilled(o)
}

// shortfall ranks a comparison's decisions, from best to worst.
type shortfall int

const (
	noShortfall shortfall = iota
	lacksHistory
	refusesStore
)

func (c *comparison) shortfall() (worst shortfall) {
	for _, o := range c.new.storeOperators() {
		switch d := c.decisions[o.Store]; {
		case d.Action == Refuse:
			return refusesStore
		case d.Action == StartEmpty && d.obstacle.why != "":
			worst = lacksHistory
		case d.Action == Migrate && c.old.lacksAcceptedRecords(o.Store):
			worst = lacksHistory
		}
	}
	return worst
}

// decideCatchUps assigns CatchUp to as many of the previous program's retired stores as possible. A store can depend on others
// catching up too, so it removes one candidate after the other until the rest has no obstacle.
func (c *comparison) decideCatchUps() {
	if c.mode < catchUpIncomplete || c.history == nil {
		return
	}
	candidates := slices.DeleteFunc(c.new.storeOperators(), func(o *ManifestOperator) bool {
		awaitsRefill := c.mayRefill(o) && o.CopyOf == "" // a copy catches up with its table, because lookups may need it
		startsAfresh := c.mode == catchUpIncomplete && !slices.Contains(c.incompleteMigrations(), o)
		return awaitsRefill || startsAfresh || o.onlyHolds() || c.old.storeOfPrevious(o.Store) == nil || c.hasSnapshot(o.Store)
	})
	for i := 0; i < len(candidates); {
		found := c.obstacleToCatchUp(candidates[i], candidates)
		if found.why == "" {
			i++
			continue
		}
		if d := c.decisions[candidates[i].Store]; d.Why != "" {
			d.Why += "; its previous rows can't catch up, because " + found.why
		}
		candidates = slices.Delete(candidates, i, i+1)
		i = 0
	}
	c.assign(CatchUp, candidates)
}

// obstacleToCatchUp returns the first reason why an operator's store can't catch up along with the other candidates.
func (c *comparison) obstacleToCatchUp(o *ManifestOperator, candidates []*ManifestOperator) obstacle {
	var found []obstacle
	feeders := c.new.walk([]string{o.Name}, c.new.feeders)
	replayed := c.new.upstream(o)
	filled := slices.Concat(candidates, c.reloadedTables(replayed))
	for _, from := range replayed {
		found = append(found, c.new.checkReplayable(from))
		if from.Role == prop.Source {
			found = append(found, c.checkRereadable(from.Topic), c.checkNewInput(from, filled, replayed), c.checkRescaled(from.Topic, replayed))
		}
		if from.Store != "" && !slices.Contains(candidates, from) {
			found = append(found, c.checkUpstreamStore(from, slices.Contains(feeders, from), candidates))
		}
	}
	for _, from := range feeders {
		found = append(found, c.checkExpiry(from, candidates))
	}
	for _, partner := range c.new.beginTogether(o) {
		if !slices.Contains(candidates, partner) && !c.mayRefill(partner) {
			found = append(found, because("it must agree with store %q", partner.Store))
		}
	}
	for _, topic := range c.new.inputsFeeding(o) {
		found = append(found, c.checkInputSince(o, topic))
	}
	found = append(found, c.checkRetiredRows(o), c.checkAdoptable(o), c.checkFinalResults(o, candidates))
	if first := cmp.Or(found...); first.why != "" {
		return first
	}
	return c.checkCurrentRows(namesOf(candidates[:slices.Index(candidates, o)+1]))
}

// checkUpstreamStore checks another store that a candidate depends on. If the candidate receives its results, isFeeder is set,
// and the store must have a snapshot. A store that is only needed for lookups is computed from the retained input.
func (c *comparison) checkUpstreamStore(o *ManifestOperator, isFeeder bool, candidates []*ManifestOperator) obstacle {
	hasSnapshot := func(from *ManifestOperator) bool { return c.hasSnapshot(from.Store) }
	upstream := c.new.upstream(o)
	switch {
	case overlaps(upstream, candidates):
	case isFeeder && c.hasOtherUnmatched(o):
		return because("the deploy has also changed which records join %q emits as unmatched", o.Name)
	case isFeeder && hasSnapshot(o) && c.whyOutdated(o) == "":
		return c.checkRetiredRows(o)
	case !isFeeder && !slices.ContainsFunc(upstream, hasSnapshot):
		return c.new.checkNoGap(o, c.history.Losses)
	}
	return because("it needs the past results of store %q", o.Store)
}

func (d *Description) checkNoGap(o *ManifestOperator, losses map[string]Loss) obstacle {
	gap := findFunc(d.Gaps(losses), func(gap Gap) bool { return gap.Operator == o.Name })
	return obstacle{why: cmp.Or(gap, &Gap{}).Why}
}

// checkRetiredRows checks that an operator's retired store and its index hold the results of exactly the input before the
// previous program's bookmarks.
func (c *Change) checkRetiredRows(o *ManifestOperator) obstacle {
	if slices.Contains(c.old.Previous.Unfinished, o.Store) {
		return because("records were still on their way to store %q when it was retired", o.Store)
	}
	for _, s := range c.new.Stores {
		was := c.old.storeOfPrevious(s.Name)
		if s.Operator == o.Name && (was == nil || was.Partitions != s.Partitions) {
			return because("store %q has been pruned or rescaled", s.Name)
		}
		if s.Operator == o.Name && was.hasTags() {
			return because("Leat 0.1 hadn't completed the migration of store %q", s.Name)
		}
	}
	return obstacle{}
}

// checkInputSince checks that a topic still has all records that an operator's retired store has missed.
func (c *comparison) checkInputSince(o *ManifestOperator, topic string) obstacle {
	bookmarks := c.old.Previous.Inputs[topic]
	isRescaled := len(bookmarks) != int(c.new.partitionsOf(topic))
	isTruncated := false
	var offsets []int64
	for partition, b := range bookmarks {
		offsets = append(offsets, b.Offset)
		isRescaled = isRescaled || b.Input.Split.Inherits(int32(partition))
		isTruncated = isTruncated || c.history.Starts.At(topic, int32(partition)) > b.Offset
	}
	switch {
	case isRescaled:
		return because("topic %s has been rescaled", topic)
	case !c.old.entryOfPrevious(o.Store).reads(topic, c.new.inputID(topic)), c.history.Commits.isBehind(topic, offsets):
		return because("topic %s has been recreated or rewound", topic)
	case isTruncated && c.history.Losses[topic].Beginning, slices.Contains(c.history.LostTombstones, topic):
		return because("topic %s may have lost records that arrived after the deploy", topic)
	}
	return c.new.checkNoGap(o, map[string]Loss{topic: {Compacted: c.history.Losses[topic].Compacted}})
}

// entryOfPrevious returns the entry of the retired store that the previous program used under a name. The store must exist.
func (m *Manifest) entryOfPrevious(store string) Entry {
	return m.entry(storePlace(m.storeOfPrevious(store).Name))
}

// isStoreOfPrevious reports whether the returning program finds a store that the app has kept all along.
func (c *comparison) isStoreOfPrevious(was *ManifestStore) bool {
	return c.mode.returns() && (c.old.Previous.Changelogs[was.Name] == was.Changelog || c.hasSnapshot(was.Name))
}

// mayStartAgain reports whether a version that was rolled back may start one of its own stores empty, as it did the first time.
// If that version has crashed with records in flight, the store can't catch up.
func (c *Change) mayStartAgain(o *ManifestOperator) bool {
	return c.ranBefore() && c.old.Previous.WasUndone && c.old.entry(storePlace(o.Store)).hasMissedInput()
}

// setsAside reports whether a rollback may remove one of the running program's stores, sinks or repartitions without declaring
// it as dropped. It may, unless records can wait there on their way to a store or an output that remains.
func (c *comparison) setsAside(p Place) bool {
	if !c.mode.returns() {
		return false
	}
	holdsNothing := p.Store != nil && p.Store.Holds == prop.HoldsNothing
	remains := func(o *ManifestOperator) bool { return c.old.place(o) != "" && c.new.hasPlace(c.old.place(o)) }
	return holdsNothing || !slices.ContainsFunc(c.old.withStores(c.old.passageOf(p).downstream()), remains)
}

// Seeds describes the rows with which a rebuild's stores begin. The zero value means that all of them begin empty.
type Seeds struct {
	// Copies fill the stores from the retired ones.
	Copies []plan.Backfill
	// Fills then pass the copied rows to the tables that are refilled from them.
	Fills []plan.Backfill
	// Began has the retired stores' entries for [plan.Deployment.Began].
	Began map[string]int64
	// Included says which records the retired stores include, by topic and partition.
	Included map[string][]checkpoint.Bookmark
	// Resumed lists the inputs that the rebuild reads only from there on. In the others, some store needs the earlier records.
	Resumed []string
}

// seeds returns the seeds for a rebuild that runs the given operators.
func (c *comparison) seeds(replayed []*ManifestOperator) Seeds {
	seeds := Seeds{Began: map[string]int64{}, Included: map[string][]checkpoint.Bookmark{}}
	for _, s := range c.new.Stores {
		o := find(c.new.Operators, s.Operator)
		if o == nil || !c.isSeeded(o) {
			continue
		}
		retired := c.old.storeOfPrevious(s.Name).spec()
		retired.Name = s.Name + ".retired"
		b := plan.Backfill{Generation: plan.FirstGeneration, Store: o.Store, Previous: retired, CopiesTo: s.Name}
		if c.leavesSnapshot(s.Name) { // the copy that the app will adopt has taken the store's name
			b.Store = plan.ScratchStore(o.Store)
			b.CopiesTo = b.Store + strings.TrimPrefix(s.Name, o.Store) // an index keeps its suffix
		}
		seeds.Copies = append(seeds.Copies, b)
		if began := c.old.entryOfPrevious(o.Store).MissedUntil; c.new.hasWindows(&s) && began != plan.NoTime {
			seeds.Began[s.Name] = began
		}
		for _, topic := range c.new.inputsFeeding(o) {
			seeds.Included[topic] = c.old.Previous.Inputs[topic]
		}
	}
	seeds.Fills = c.fillsFromCopies()
	refilled := c.storesWith(Refill) // these need rows, but no earlier input
	beginEmpty := slices.DeleteFunc(slices.Clone(replayed), func(o *ManifestOperator) bool {
		return c.new.place(o) == "" || c.isSeeded(o) || slices.Contains(refilled, o)
	})
	readInFull := sourceTopics(c.new.walk(namesOf(beginEmpty), c.new.dependencies))
	for _, topic := range sourceTopics(replayed) {
		if seeds.Included[topic] != nil && !slices.Contains(readInFull, topic) {
			seeds.Resumed = append(seeds.Resumed, topic)
		}
	}
	return seeds
}

// Has reports whether a store begins with the rows of a retired one.
func (s Seeds) Has(store string) bool {
	return slices.ContainsFunc(s.Copies, func(b plan.Backfill) bool { return b.Store == store })
}

// Start returns the bookmark at which the rebuild begins in an input partition, or false if it reads all retained records.
func (s Seeds) Start(topic string, partition int32) (checkpoint.Bookmark, bool) {
	if !slices.Contains(s.Resumed, topic) || int(partition) >= len(s.Included[topic]) {
		return checkpoint.Bookmark{}, false
	}
	return s.Included[topic][partition], true
}

// AddTo makes a rebuild's tasks copy the retired rows before they read input, and skip the records that those rows include.
// d must come from the rebuild's own [Manifest.Deployment].
func (s Seeds) AddTo(d *plan.Deployment) {
	for _, b := range s.Copies {
		d.Generation = max(d.Generation, b.Generation)
		d.Blocking = max(d.Blocking, b.Generation)
		d.RebuiltIn[b.Store] = b.Generation
		delete(d.Began, b.Store)
	}
	d.Backfills = slices.Concat(s.Copies, s.Fills, d.Backfills)
	d.Began = merged(d.Began, s.Began)
	incomplete := d.Incomplete
	d.Incomplete = func(topic string, until int64) map[string]int64 { // a store can't catch up if it lacks records from after its rows
		stores := incomplete(topic, until)
		maps.DeleteFunc(stores, func(store string, _ int64) bool { return s.Has(store) })
		return stores
	}
}

// findLostInCatchUp describes the records that a store lacks after catching up, given the rebuild's failures. The store
// includes the records that only the newer version has dropped, so a later rebuild must not drop them either.
func (c *comparison) findLostInCatchUp(o *ManifestOperator, failed Failures) *Finding {
	inputs := c.new.inputsFeeding(o)
	if readsEarlierRecords := lacks(c.rebuild.Seeds.Resumed, inputs); readsEarlierRecords {
		since := c.old.Previous.timeIn(inputs...)
		failed = failed.where(func(_ string, span checkpoint.FailureSpan) bool { return span.Last >= since })
	}
	previous := c.old.Previous
	known := c.new.failuresBefore(o, c.history.Commits)
	f := &Finding{Failed: Failures{}, MissedUntil: plan.NoTime, Lost: failed.beyond(known), Skipped: failed.total()}
	f.Failed.add(previous.Failed[o.Store])
	f.Failed.add(failed)
	redrives := c.new.redrivesInto(o)
	f.MissedRedrives = len(redrives) > 0 && !previous.Redriven.isCurrent(c.history.Commits, redrives...)

	// The other version has certainly accepted a skipped record if it had no failure at that time, or fewer failures in total.
	failedSinceDeploy := known.total() - previous.FailureCounts[o.Store]
	f.SkippedAccepted = f.Skipped > 0 && (f.Lost > 0 || f.Skipped > failedSinceDeploy)

	// The retired rows still lack what an earlier rollback has skipped. So do the other version's, if it has migrated those rows.
	if retired := c.old.entryOfPrevious(o.Store); retired.Verified != nil {
		f.Skipped += retired.Verified.Skipped
		if wasMigrated := c.old.entry(storePlace(o.Store)).Generation == retired.Generation; !wasMigrated {
			f.SkippedAccepted = f.SkippedAccepted || retired.Verified.SkippedAccepted
			f.MissedRedrives = f.MissedRedrives || retired.Verified.MissedRedrives
		}
	}
	return f
}

// lacksAcceptedRecords reports whether a store lacks records that a replaced version of the app had processed.
func (m *Manifest) lacksAcceptedRecords(store string) bool {
	f := m.entry(storePlace(store)).Verified
	return f != nil && f.lacksAcceptedRecords()
}

// includesRetiredRecords reports whether a rollback has recomputed a store from all records that its retired rows include. Other
// failures are no reason to refuse, because the previous program would have dropped those records if it had kept running.
func (c *comparison) includesRetiredRecords(o *ManifestOperator, failed Failures) bool {
	if !c.mode.returns() || c.old.storeOfPrevious(o.Store) == nil {
		return false
	}
	since := c.old.Previous.timeIn(c.new.inputsFeeding(o)...)
	earlier := failed.where(func(_ string, span checkpoint.FailureSpan) bool { return span.Last < since })
	return earlier.beyond(c.old.Previous.Failed[o.Store]) == 0
}

// caughtUp explains the decision CatchUp.
func (c *comparison) caughtUp(d *Decision, o *ManifestOperator) {
	var records int64
	var caveats []string
	for _, topic := range c.new.inputsOf(o) {
		records += c.recordsToRead(topic)
		if slices.Contains(c.rebuild.LoadFirst, topic) && !slices.Contains(c.new.inputsFeeding(o), topic) {
			caveats = append(caveats, "the records since then join the current rows of topic "+topic+", and so miss any row that has been deleted")
		}
	}
	d.Why = fmt.Sprintf("continues from the rows that it had when this version last ran; reads %d records", records)
	d.Why = clauses(d.Why, clauses(caveats...), c.effects(o))
	c.addForStore(Rebuilt, find(c.new.Stores, o.Store), d.Why, "")
}

func (c *comparison) recordsToRead(topic string) (records int64) {
	seeds := c.rebuild.Seeds
	if !slices.Contains(seeds.Resumed, topic) {
		return c.history.Records[topic]
	}
	for partition, b := range seeds.Included[topic] {
		records += max(0, c.history.Commits.At(topic, int32(partition)).Offset-b.Offset)
	}
	return records
}
