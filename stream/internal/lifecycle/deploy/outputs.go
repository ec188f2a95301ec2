package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file decides what a deploy sends to the outputs that already have a table's rows.

// correctableOutputs returns the sinks that can receive a [manifest.Correction]. For an outer stream join, the correction
// consists of the results that the previous store hadn't emitted yet.
func correctableOutputs(m *manifest.Manifest, store *manifest.Operator) []*manifest.Operator {
	if areOfJoin(store.Windows) && store.Final() {
		direct := m.Reached(store.Name, func(o *manifest.Operator) bool { return o != store && (o.HasState() || usesStore(m, o)) })
		return slices.DeleteFunc(direct, func(o *manifest.Operator) bool { return o.Role != prop.Sink })
	}
	return m.OutputsOf(store).Tables
}

// usesStore reports whether an operator is a processor with a separate store. Corrections must not reach it, because the
// rebuild has already applied them to that store.
func usesStore(m *manifest.Manifest, o *manifest.Operator) bool {
	return len(m.WithStores([]*manifest.Operator{o})) > 1
}

// existingOutputs returns those of a table's outputs that the previous program also wrote.
func (c *Change) existingOutputs(table *manifest.Operator) []*manifest.Operator {
	return slices.DeleteFunc(c.new.OutputsOf(table).Tables, func(sink *manifest.Operator) bool { return !c.old.HasPlace(c.new.PlaceOf(sink)) })
}

// pathTo returns a sink and the operators between it and the nearest state upstream.
func pathTo(m *manifest.Manifest, sink *manifest.Operator) []*manifest.Operator {
	return slices.DeleteFunc(m.SendersUntil([]string{sink.Name}, (*manifest.Operator).HasState), (*manifest.Operator).HasState)
}

// pathsTo returns all sinks that write an output, and the operators between them and the nearest state upstream.
func pathsTo(m *manifest.Manifest, place manifest.Place) (operators []*manifest.Operator) {
	for _, sink := range m.SinksOf(place) {
		operators = append(operators, pathTo(m, sink)...)
	}
	return operators
}

func outputVersions(m *manifest.Manifest, place manifest.Place) []manifest.Version {
	return manifest.VersionsOf(pathsTo(m, place))
}

// rowFunctions returns the kinds of the operators that filter or map a table's rows on their way to an output.
func rowFunctions(m *manifest.Manifest, place manifest.Place) (kinds []function) {
	for _, o := range pathsTo(m, place) {
		if o.IsFunction() {
			kinds = append(kinds, function{KindLabel: o.KindLabel})
		}
	}
	return kinds
}

// previousTable returns the earlier store that produced all of an output's rows, provided that the output's new table
// is that store's successor. Otherwise it returns nil.
func (c *Change) previousTable(place manifest.Place) *manifest.Store {
	table := c.new.SoleTable(place)
	if output := c.old.Retired(place); output != nil { // a rollback re-adds the table and its output
		if output.End != manifest.AtLastCut || output.Table != table {
			return nil
		}
		if c.isCaughtUp(table) && entryOfPrevious(c.old, table).End == manifest.AtLastCut {
			return storeOfPrevious(c.old, table)
		}
		if c.isReplaced(table) && c.old.Entry(manifest.StorePlace(table)).End == manifest.AtLastCut {
			return c.old.RetiredStore(table)
		}
		return nil
	}
	was := c.old.Store(c.old.Entry(place).Table)
	if was == nil || table == "" {
		return nil
	}
	isRenamed := c.new.Store(was.Name) == nil && c.old.AnyStore(table) == nil
	isRenamedBack := c.new.Store(was.Name) == nil && c.isReplaced(table)
	if was.Name == table || isRenamed || isRenamedBack {
		return was
	}
	return nil
}

// corrections returns the corrections that the deploy needs, without their generation.
func (c *Change) corrections() (list []manifest.Correction) {
	for _, table := range c.new.StoreOperators() {
		for _, sink := range correctedFrom(c.new, table) {
			for _, correction := range c.correctionsFor(table, sink) {
				if !slices.Contains(list, correction) {
					list = append(list, correction)
				}
			}
		}
	}
	return list
}

func (c *Change) correctionsFor(table, sink *manifest.Operator) (list []manifest.Correction) {
	if sink.Output.WindowsOf == table.Store {
		return c.windowCorrections(table, sink)
	}
	if mappedTable(c.new, sink) == table {
		return c.mappedCorrections(table, sink)
	}
	if c.switches(sink) {
		return c.switchCorrections(sink)
	}
	previous, needsAllRows := c.outdatedRows(table, sink)
	if previous != nil {
		lacksUpdates := previous.Windows == nil && c.losesQueue(c.new.PlaceOf(sink))
		list = append(list, manifest.Correction{Store: table.Store, Output: c.new.PlaceOf(sink), Previous: retiredName(c.new, previous), FormerKeys: lacksUpdates})
	}
	if needsAllRows {
		list = append(list, manifest.Correction{Store: table.Store, Output: c.new.PlaceOf(sink)})
	}
	return append(list, c.catchUp(sink)...)
}

// losesQueue reports whether an operator such as Suppress no longer feeds an output. The output never receives the updates
// that waited there, so it can differ from its table's previous store in any key.
func (c *Change) losesQueue(place manifest.Place) bool {
	remaining := c.new.PlacesOf(pathsTo(c.new, place))
	return slices.ContainsFunc(pathsTo(c.old, place), func(o *manifest.Operator) bool {
		return o.OnlyHolds() && !slices.Contains(remaining, c.old.PlaceOf(o))
	})
}

// outdatedRows says how to bring one of a table's outputs up to date. previous is a store with which the table has to be
// compared, or nil. needsAllRows is set if even unchanged rows may look different in the output now.
func (c *Change) outdatedRows(table, sink *manifest.Operator) (previous *manifest.Store, needsAllRows bool) {
	place := c.new.PlaceOf(sink)
	previous = c.previousTable(place)
	if c.resumesAppending(sink) {
		return nil, false
	}
	if !c.old.HasPlace(place) || c.isAdded(sink) {
		return previous, previous != nil && sink.Output.Keyed // its columns may have changed while it was away
	}
	if table.Final() { // an outer join
		if c.isRebuilt(table.Store) {
			previous = PinnedStore(c.old, c.new, table.Store)
		}
		return previous, false
	}
	hasOtherFunctions := previous != nil && !slices.Equal(rowFunctions(c.old, place), rowFunctions(c.new, place))
	needsAllRows = hasOtherFunctions || !slices.Equal(outputVersions(c.old, place), outputVersions(c.new, place)) || c.needsRefill(table, sink)
	previous = cmp.Or(previous, c.old.Store(table.Store))
	switch {
	case previous == nil || previous.Holds != prop.HoldsNothing: // the output hasn't received the stored rows
		return nil, needsAllRows || c.isRebuilt(table.Store)
	case c.isMigrated[table.Store]:
		previous, cannotCompare := c.migratedRows(table, sink, previous)
		return previous, needsAllRows || cannotCompare
	case previous.Name == table.Store && !c.isReplaced(table.Store):
		return nil, needsAllRows
	}
	// Equal stored rows can still give different results: a Sum of floats and a Mean store the same bytes. If the
	// aggregate has changed, send all rows.
	readsRowsDifferently := previous.Fold != c.new.Store(table.Store).Fold && len(rowFunctions(c.new, place)) > 0
	// A store that was added mid-window never emitted its first, incomplete windows. The output lacks those rows, so
	// sending only the changed rows isn't enough.
	_, hasWithheldRows := Deployment(c.old).Began[previous.Name]
	// Windows that have expired from the previous store can't be compared. If the new store still has them, send all rows.
	keepsMoreWindows := keepsClosedMS(c.new.Store(table.Store)) > keepsClosedMS(previous)
	return previous, needsAllRows || readsRowsDifferently || hasWithheldRows || keepsMoreWindows
}

// correctedOutputs refuses the corrections that are impossible.
func (c *comparison) correctedOutputs() {
	for _, table := range c.new.StoreOperators() {
		c.checkOpenWindows(table)
		for _, sink := range correctableOutputs(c.new, table) {
			previous, needsAllRows := c.outdatedRows(table, sink)
			if (previous == nil && !needsAllRows) || c.decisions[table.Store].Action == Refuse {
				continue
			}
			if why := c.whyNotCorrectable(table, sink, previous); why != "" {
				var note string
				if table.Past == prop.InWindows && sink.Calls == prop.NoCalls && sink.Output.WindowsOf == "" {
					note = "to fill the new topic with past windows too, add topology.WithHistory()"
				}
				c.refuseUncorrectable(c.new, sink, table, why, note)
			}
		}
	}
}

// refuseUncorrectable refuses the deploy because of one of m's sinks. note is for the choice to replace its output.
func (c *comparison) refuseUncorrectable(m *manifest.Manifest, sink, table *manifest.Operator, why, note string) {
	what := fmt.Sprintf("%s has results of store %q that can't be corrected, because %s", describeOutputs(m, sink), table.Store, why)
	choice := newOutput(sink.Name, note)
	for _, b := range firstBackfills(c.new, func(o *manifest.Operator) bool { return o.Name == sink.Name }) {
		if slices.Contains(b.Unreached, sink.Name) {
			choice = choice.followedBy(separateJoin())
		}
	}
	c.refuse(sink.Name, what, choice).Reason = StaleOutput
}

// checkOpenWindows refuses a rebuild that would leave an existing output with wrong results for the currently open
// windows.
func (c *comparison) checkOpenWindows(o *manifest.Operator) {
	was := c.old.Store(o.Store)
	if was == nil || !c.isRebuilt(o.Store) {
		return
	}
	outputs := c.old.OutputsOf(c.old.Operator(was.Operator))
	affected := outputs.Tables
	var why string
	switch {
	case c.maySplitSessions(was, o):
		// If a new filter splits a session that has been open for a day, the rebuild closes the earlier parts. Holding back
		// its event time would prevent that, but would also reopen other keys' sessions.
		why = "the change upstream can split open sessions, whose earlier parts would be lost"
		affected = append(affected, outputs.Streams...)
	case o.Final():
		why = "nothing would delete the outdated rows of open windows"
	default:
		return
	}
	for _, sink := range affected {
		isResent := func(now *manifest.Operator) bool {
			coversOpenRows := was.Holds == o.Holds || !c.closesByRecord(o)
			return now.Output.WindowsOf == o.Store && coversOpenRows && c.whyFrozen(now) == ""
		}
		if writers := c.new.SinksOf(c.old.PlaceOf(sink)); len(writers) > 0 && !slices.ContainsFunc(writers, isResent) {
			c.refuseUncorrectable(c.old, sink, o, why, "give the new topic topology.WithHistory()")
		}
	}
}

func areSessions(w *plan.Windows) bool { return w != nil && w.Kind == plan.SessionWindows }

// maySplitSessions reports whether a store has sessions, and anything upstream of its operator has visibly changed.
func (c *Change) maySplitSessions(was *manifest.Store, o *manifest.Operator) bool {
	if !areSessions(was.Windows) {
		return false
	}
	describe := func(m *manifest.Manifest, last *manifest.Operator) (lines []string) {
		for _, from := range m.Walk(last.Inputs, m.Dependencies) {
			store := cmp.Or(m.Store(from.Store), &manifest.Store{})
			if c.leavesSnapshot(from.Store) {
				store = c.old.Store(from.Store)
			}
			if from.Role == prop.Source || from.Store != "" || from.IsFunction() || from.Version > 1 {
				lines = append(lines, fmt.Sprint(from.OwnVersion(), from.Topic, store.Rebuild))
			}
		}
		slices.Sort(lines)
		return append(lines, feedOf(m, last.Senders()...).keys)
	}
	return !slices.Equal(describe(c.old, c.old.Operator(was.Operator)), describe(c.new, o))
}

// whyCannotResend says why a table's rows can't be sent to just one of its outputs, or returns "".
func whyCannotResend(m *manifest.Manifest, table, sink *manifest.Operator) string {
	// A repartition topic or a queue delivers every record to all of its readers, including corrections meant for only
	// one.
	isShared := func(o *manifest.Operator) bool {
		isOtherReader := func(later *manifest.Operator) bool {
			return later != sink && (later.HasState() || later.Role == prop.Sink)
		}
		return makesWait(o) && slices.Contains(m.Behind(table.Name), o) && slices.ContainsFunc(m.Behind(o.Name), isOtherReader)
	}
	// After a repartition, a correction would move the next task's time, and so could expire that task's rows early.
	isRepartition := func(o *manifest.Operator) bool {
		return o.Role == prop.Repartition && slices.Contains(m.Behind(table.Name), o)
	}
	switch {
	case slices.ContainsFunc(pathTo(m, sink), isShared):
		return "other operators share a repartition or a queue with it"
	case table.Final():
		return ""
	case slices.ContainsFunc(pathTo(m, sink), isRepartition):
		return "its rows pass a repartition"
	case sink.AppendOnly:
		return "its target can't delete rows"
	}
	return ""
}

// whyNotCorrectable says why an output can't receive a correction, or returns "". previous may be nil.
func (c *Change) whyNotCorrectable(table, sink *manifest.Operator, previous *manifest.Store) string {
	now := c.new.Store(table.Store)
	switch why := whyCannotResend(c.new, table, sink); {
	case why != "" || previous == nil || table.Final():
		return why
	case hasOtherKeys(previous, now):
		return "the key type or the window has changed"
	case c.movesKeys(previous, now):
		return "the keys move to other partitions"
	case !previous.IsReplaceable():
		return "the table is Permanent"
	}
	return ""
}

// describeOutputs returns a text such as "topic totals and sink rows".
func describeOutputs(m *manifest.Manifest, sinks ...*manifest.Operator) string {
	var names []string
	for _, sink := range sinks {
		if sink.Calls == prop.ForEffects {
			names = append(names, "sink "+sink.Name)
		} else {
			names = append(names, string(m.PlaceOf(sink)))
		}
	}
	return strings.Join(names, " and ")
}

// tablesWrittenTo returns the tables whose rows a sink receives.
func tablesWrittenTo(m *manifest.Manifest, sink *manifest.Operator) []*manifest.Operator {
	return slices.DeleteFunc(m.StoreOperators(), func(table *manifest.Operator) bool {
		return !slices.Contains(m.OutputsOf(table).Tables, sink)
	})
}
