package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// This file decides what a deploy sends to the outputs that already have a table's rows.

// storeOutputs lists the sinks that a store's results reach without passing through another stateful operator.
type storeOutputs struct {
	// tables receive rows, perhaps filtered, mapped or joined with other tables. streams receive events, which must
	// not be repeated.
	tables, streams []*ManifestOperator
}

// hasState reports whether an operator has a store that does more than delay records.
func (o *ManifestOperator) hasState() bool { return o.Store != "" && !o.onlyHolds() }

func (d *Description) outputsOf(store *ManifestOperator) (outputs storeOutputs) {
	emitsUpdates := func(name string) bool {
		o := find(d.Operators, name)
		return o != nil && o.Emits == prop.Updates
	}
	isTable := store.hasRows() && !store.Final()
	for _, sink := range d.reached(store.Name, func(o *ManifestOperator) bool { return o != store && o.hasState() }) {
		switch {
		case sink.Role != prop.Sink:
		case isTable && slices.ContainsFunc(sink.Inputs, emitsUpdates):
			outputs.tables = append(outputs.tables, sink)
		default:
			outputs.streams = append(outputs.streams, sink)
		}
	}
	return outputs
}

// correctableOutputs returns the sinks that can receive a [Correction]. For an outer stream join, the correction
// consists of the results that the previous store hadn't emitted yet.
func (d *Description) correctableOutputs(store *ManifestOperator) []*ManifestOperator {
	if areOfJoin(store.Windows) && store.Final() {
		direct := d.reached(store.Name, func(o *ManifestOperator) bool { return o != store && (o.hasState() || d.usesStore(o)) })
		return slices.DeleteFunc(direct, func(o *ManifestOperator) bool { return o.Role != prop.Sink })
	}
	return d.outputsOf(store).tables
}

// usesStore reports whether an operator is a processor with a separate store. Corrections must not reach it, because the
// rebuild has already applied them to that store.
func (d *Description) usesStore(o *ManifestOperator) bool {
	return len(d.withStores([]*ManifestOperator{o})) > 1
}

// existingOutputs returns those of a table's outputs that the previous program also wrote.
func (c *Change) existingOutputs(table *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(c.new.outputsOf(table).tables, func(sink *ManifestOperator) bool { return !c.old.hasPlace(c.new.place(sink)) })
}

// pathTo returns a sink and the operators between it and the nearest state upstream.
func (d *Description) pathTo(sink *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(d.sendersUntil([]string{sink.Name}, (*ManifestOperator).hasState), (*ManifestOperator).hasState)
}

// pathsTo returns all sinks that write an output, and the operators between them and the nearest state upstream.
func (d *Description) pathsTo(place string) (operators []*ManifestOperator) {
	for _, sink := range d.sinksOf(place) {
		operators = append(operators, d.pathTo(sink)...)
	}
	return operators
}

func (d *Description) outputVersions(place string) []Version { return versionsOf(d.pathsTo(place)) }

// rowFunctions returns the kinds of the operators that filter or map a table's rows on their way to an output.
func (d *Description) rowFunctions(place string) (kinds []function) {
	for _, o := range d.pathsTo(place) {
		if o.isFunction() {
			kinds = append(kinds, function{KindLabel: o.KindLabel})
		}
	}
	return kinds
}

// soleTable returns the store whose rows an output receives, or "" if there isn't exactly one.
func (d *Description) soleTable(place string) string {
	tables := slices.DeleteFunc(d.storeOperators(), func(table *ManifestOperator) bool {
		return !slices.Contains(d.placesOf(d.outputsOf(table).tables), place)
	})
	if len(tables) != 1 {
		return ""
	}
	return tables[0].Store
}

// previousTable returns the earlier store that produced all of an output's rows, provided that the output's new table
// is that store's successor. Otherwise it returns nil.
func (c *Change) previousTable(place string) *ManifestStore {
	table := c.new.soleTable(place)
	if output := c.old.retired(place); output != nil { // a rollback re-adds the table and its output
		if output.End != AtLastCut || output.Table != table {
			return nil
		}
		if c.isCaughtUp(table) && c.old.entryOfPrevious(table).End == AtLastCut {
			return c.old.storeOfPrevious(table)
		}
		if c.isReplaced(table) && c.old.entry(storePlace(table)).End == AtLastCut {
			return find(c.old.RetiredStores, table)
		}
		return nil
	}
	was := find(c.old.Stores, c.old.entry(place).Table)
	if was == nil || table == "" {
		return nil
	}
	isRenamed := find(c.new.Stores, was.Name) == nil && c.old.anyStore(table) == nil
	isRenamedBack := find(c.new.Stores, was.Name) == nil && c.isReplaced(table)
	if was.Name == table || isRenamed || isRenamedBack {
		return was
	}
	return nil
}

// corrections returns the corrections that the deploy needs, without their generation.
func (c *Change) corrections() (list []Correction) {
	for _, table := range c.new.storeOperators() {
		for _, sink := range c.new.correctedFrom(table) {
			for _, correction := range c.correctionsFor(table, sink) {
				if !slices.Contains(list, correction) {
					list = append(list, correction)
				}
			}
		}
	}
	return list
}

func (c *Change) correctionsFor(table, sink *ManifestOperator) (list []Correction) {
	if sink.Output.WindowsOf == table.Store {
		return c.windowCorrections(table, sink)
	}
	if c.new.mappedTable(sink) == table {
		return c.mappedCorrections(table, sink)
	}
	if c.switches(sink) {
		return c.switchCorrections(sink)
	}
	previous, needsAllRows := c.outdatedRows(table, sink)
	if previous != nil {
		lacksUpdates := previous.Windows == nil && c.losesQueue(c.new.place(sink))
		list = append(list, Correction{Store: table.Store, Output: c.new.place(sink), Previous: c.new.retiredName(previous), FormerKeys: lacksUpdates})
	}
	if needsAllRows {
		list = append(list, Correction{Store: table.Store, Output: c.new.place(sink)})
	}
	return append(list, c.catchUp(sink)...)
}

// losesQueue reports whether an operator such as Suppress no longer feeds an output. The output never receives the updates
// that waited there, so it can differ from its table's previous store in any key.
func (c *Change) losesQueue(place string) bool {
	remaining := c.new.placesOf(c.new.pathsTo(place))
	return slices.ContainsFunc(c.old.pathsTo(place), func(o *ManifestOperator) bool {
		return o.onlyHolds() && !slices.Contains(remaining, c.old.place(o))
	})
}

// outdatedRows says how to bring one of a table's outputs up to date. previous is a store with which the table has to be
// compared, or nil. needsAllRows is set if even unchanged rows may look different in the output now.
func (c *Change) outdatedRows(table, sink *ManifestOperator) (previous *ManifestStore, needsAllRows bool) {
	place := c.new.place(sink)
	previous = c.previousTable(place)
	if c.resumesAppending(sink) {
		return nil, false
	}
	if !c.old.hasPlace(place) || c.isAdded(sink) {
		return previous, previous != nil && sink.Output.Keyed // its columns may have changed while it was away
	}
	if table.Final() { // an outer join
		if c.isRebuilt(table.Store) {
			previous = c.old.Pins(c.new, table.Store)
		}
		return previous, false
	}
	hasOtherFunctions := previous != nil && !slices.Equal(c.old.rowFunctions(place), c.new.rowFunctions(place))
	needsAllRows = hasOtherFunctions || !slices.Equal(c.old.outputVersions(place), c.new.outputVersions(place)) || c.needsRefill(table, sink)
	previous = cmp.Or(previous, find(c.old.Stores, table.Store))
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
	readsRowsDifferently := previous.Fold != find(c.new.Stores, table.Store).Fold && len(c.new.rowFunctions(place)) > 0
	// A store that was added mid-window never emitted its first, incomplete windows. The output lacks those rows, so
	// sending only the changed rows isn't enough.
	_, hasWithheldRows := c.old.Deployment().Began[previous.Name]
	// Windows that have expired from the previous store can't be compared. If the new store still has them, send all rows.
	keepsMoreWindows := find(c.new.Stores, table.Store).keepsClosedMS() > previous.keepsClosedMS()
	return previous, needsAllRows || readsRowsDifferently || hasWithheldRows || keepsMoreWindows
}

// correctedOutputs refuses the corrections that are impossible.
func (c *comparison) correctedOutputs() {
	for _, table := range c.new.storeOperators() {
		c.checkOpenWindows(table)
		for _, sink := range c.new.correctableOutputs(table) {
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
func (c *comparison) refuseUncorrectable(m *Manifest, sink, table *ManifestOperator, why, note string) {
	what := fmt.Sprintf("%s has results of store %q that can't be corrected, because %s", m.describeOutputs(sink), table.Store, why)
	choice := newOutput(sink.Name, note)
	for _, b := range c.new.firstBackfills(func(o *ManifestOperator) bool { return o.Name == sink.Name }) {
		if slices.Contains(b.Unreached, sink.Name) {
			choice = choice.followedBy(separateJoin())
		}
	}
	c.refuse(sink.Name, what, choice).Reason = StaleOutput
}

// checkOpenWindows refuses a rebuild that would leave an existing output with wrong results for the currently open
// windows.
func (c *comparison) checkOpenWindows(o *ManifestOperator) {
	was := find(c.old.Stores, o.Store)
	if was == nil || !c.isRebuilt(o.Store) {
		return
	}
	outputs := c.old.outputsOf(find(c.old.Operators, was.Operator))
	affected := outputs.tables
	var why string
	switch {
	case c.maySplitSessions(was, o):
		// If a new filter splits a session that has been open for a day, the rebuild closes the earlier parts. Holding back
		// its event time would prevent that, but would also reopen other keys' sessions.
		why = "the change upstream can split open sessions, whose earlier parts would be lost"
		affected = append(affected, outputs.streams...)
	case o.Final():
		why = "nothing would delete the outdated rows of open windows"
	default:
		return
	}
	for _, sink := range affected {
		isResent := func(now *ManifestOperator) bool {
			coversOpenRows := was.Holds == o.Holds || !c.closesByRecord(o)
			return now.Output.WindowsOf == o.Store && coversOpenRows && c.whyFrozen(now) == ""
		}
		if writers := c.new.sinksOf(c.old.place(sink)); len(writers) > 0 && !slices.ContainsFunc(writers, isResent) {
			c.refuseUncorrectable(c.old, sink, o, why, "give the new topic topology.WithHistory()")
		}
	}
}

func areSessions(w *plan.Windows) bool { return w != nil && w.Kind == plan.SessionWindows }

// maySplitSessions reports whether a store has sessions, and anything upstream of its operator has visibly changed.
func (c *Change) maySplitSessions(was *ManifestStore, o *ManifestOperator) bool {
	if !areSessions(was.Windows) {
		return false
	}
	describe := func(m *Manifest, last *ManifestOperator) (lines []string) {
		for _, from := range m.walk(last.Inputs, m.dependencies) {
			store := cmp.Or(find(m.Stores, from.Store), &ManifestStore{})
			if c.leavesSnapshot(from.Store) {
				store = find(c.old.Stores, from.Store)
			}
			if from.Role == prop.Source || from.Store != "" || from.isFunction() || from.Version > 1 {
				lines = append(lines, fmt.Sprint(from.version(), from.Topic, store.Rebuild))
			}
		}
		slices.Sort(lines)
		return append(lines, m.feedOf(last.senders()...).keys)
	}
	return !slices.Equal(describe(c.old, find(c.old.Operators, was.Operator)), describe(c.new, o))
}

// whyCannotResend says why a table's rows can't be sent to just one of its outputs, or returns "".
func (d *Description) whyCannotResend(table, sink *ManifestOperator) string {
	// A repartition topic or a queue delivers every record to all of its readers, including corrections meant for only
	// one.
	isShared := func(o *ManifestOperator) bool {
		isOtherReader := func(later *ManifestOperator) bool {
			return later != sink && (later.hasState() || later.Role == prop.Sink)
		}
		return o.makesWait() && slices.Contains(d.behind(table.Name), o) && slices.ContainsFunc(d.behind(o.Name), isOtherReader)
	}
	// After a repartition, a correction would move the next task's time, and so could expire that task's rows early.
	isRepartition := func(o *ManifestOperator) bool {
		return o.Role == prop.Repartition && slices.Contains(d.behind(table.Name), o)
	}
	switch {
	case slices.ContainsFunc(d.pathTo(sink), isShared):
		return "other operators share a repartition or a queue with it"
	case table.Final():
		return ""
	case slices.ContainsFunc(d.pathTo(sink), isRepartition):
		return "its rows pass a repartition"
	case sink.AppendOnly:
		return "its target can't delete rows"
	}
	return ""
}

// whyNotCorrectable says why an output can't receive a correction, or returns "". previous may be nil.
func (c *Change) whyNotCorrectable(table, sink *ManifestOperator, previous *ManifestStore) string {
	now := find(c.new.Stores, table.Store)
	switch why := c.new.whyCannotResend(table, sink); {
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
func (d *Description) describeOutputs(sinks ...*ManifestOperator) string {
	var names []string
	for _, sink := range sinks {
		if sink.Calls == prop.ForEffects {
			names = append(names, "sink "+sink.Name)
		} else {
			names = append(names, d.place(sink))
		}
	}
	return strings.Join(names, " and ")
}

// tablesWrittenTo returns the tables whose rows a sink receives.
func (d *Description) tablesWrittenTo(sink *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(d.storeOperators(), func(table *ManifestOperator) bool {
		return !slices.Contains(d.outputsOf(table).tables, sink)
	})
}
