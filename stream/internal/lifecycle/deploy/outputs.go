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

func (m *Manifest) outputsOf(store *ManifestOperator) (outputs storeOutputs) {
	emitsUpdates := func(name string) bool {
		o := find(m.Operators, name)
		return o != nil && o.Emits == prop.Updates
	}
	isTable := store.hasRows() && !store.Final()
	for _, sink := range m.reached(store.Name, func(o *ManifestOperator) bool { return o != store && o.hasState() }) {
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
func (m *Manifest) correctableOutputs(store *ManifestOperator) []*ManifestOperator {
	if areOfJoin(store.Windows) && store.Final() {
		return m.outputsOf(store).streams
	}
	return m.outputsOf(store).tables
}

// existingOutputs returns those of a table's outputs that the previous program also wrote.
func (c *comparison) existingOutputs(table *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(c.new.outputsOf(table).tables, func(sink *ManifestOperator) bool { return !c.old.hasPlace(c.new.place(sink)) })
}

// pathTo returns a sink and the operators between it and the nearest state upstream.
func (m *Manifest) pathTo(sink *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(m.walk([]string{sink.Name}, func(o *ManifestOperator) []string {
		if o.hasState() {
			return nil
		}
		return o.senders()
	}), (*ManifestOperator).hasState)
}

// pathsTo returns all sinks that write an output, and the operators between them and the nearest state upstream.
func (m *Manifest) pathsTo(place string) (operators []*ManifestOperator) {
	for i := range m.Operators {
		if o := &m.Operators[i]; o.Role == prop.Sink && m.place(o) == place {
			operators = append(operators, m.pathTo(o)...)
		}
	}
	return operators
}

func (m *Manifest) outputVersions(place string) []Version { return versionsOf(m.pathsTo(place)) }

// rowFunctions returns the kinds of the operators that filter or map a table's rows on their way to an output.
func (m *Manifest) rowFunctions(place string) (kinds []function) {
	for _, o := range m.pathsTo(place) {
		if o.isFunction() {
			kinds = append(kinds, function{KindLabel: o.KindLabel})
		}
	}
	return kinds
}

// soleTable returns the store whose rows an output receives, or "" if there isn't exactly one.
func (m *Manifest) soleTable(place string) string {
	tables := slices.DeleteFunc(m.storeOperators(), func(table *ManifestOperator) bool {
		return !slices.ContainsFunc(m.outputsOf(table).tables, func(sink *ManifestOperator) bool { return m.place(sink) == place })
	})
	if len(tables) != 1 {
		return ""
	}
	return tables[0].Store
}

// previousTable returns the store in old that produced all of an output's rows, provided that the output's table in m
// is that store's successor. Otherwise it returns nil.
func (m *Manifest) previousTable(place string, old *Manifest) *ManifestStore {
	table := m.soleTable(place)
	if output := old.retired(place); output != nil { // a rollback re-adds the table and its output
		if output.End != AtLastCut || output.Table != table {
			return nil
		}
		if m.isCaughtUp(table) && old.entryOfPrevious(table).End == AtLastCut {
			return old.storeOfPrevious(table)
		}
		if m.isReplaced(table) && old.entry(storePlace(table)).End == AtLastCut {
			return find(old.RetiredStores, table)
		}
		return nil
	}
	was := find(old.Stores, old.entry(place).Table)
	if was == nil || table == "" {
		return nil
	}
	isRenamed := find(m.Stores, was.Name) == nil && old.anyStore(table) == nil
	isRenamedBack := find(m.Stores, was.Name) == nil && m.isReplaced(table)
	if was.Name == table || isRenamed || isRenamedBack {
		return was
	}
	return nil
}

// corrections returns the corrections that the deploy from old to m needs, without their generation.
func (m *Manifest) corrections(old *Manifest) (list []Correction) {
	for _, table := range m.storeOperators() {
		for _, sink := range m.correctedFrom(table) {
			for _, c := range m.correctionsFor(table, sink, old) {
				if !slices.Contains(list, c) {
					list = append(list, c)
				}
			}
		}
	}
	return list
}

func (m *Manifest) correctionsFor(table, sink *ManifestOperator, old *Manifest) (list []Correction) {
	if sink.Output.WindowsOf == table.Store {
		return m.windowCorrections(table, sink, old)
	}
	if m.mappedTable(sink) == table {
		return m.mappedCorrections(table, sink, old)
	}
	if m.switches(sink, old) {
		return m.switchCorrections(sink, old)
	}
	previous, needsAllRows := m.outdatedRows(table, sink, old)
	if previous != nil {
		lacksUpdates := previous.Windows == nil && m.losesQueue(m.place(sink), old)
		list = append(list, Correction{Store: table.Store, Output: m.place(sink), Previous: m.retiredName(previous), FormerKeys: lacksUpdates})
	}
	if needsAllRows {
		list = append(list, Correction{Store: table.Store, Output: m.place(sink)})
	}
	return append(list, m.catchUp(sink, old)...)
}

// losesQueue reports whether an operator such as Suppress no longer feeds an output. The output never receives the updates
// that waited there, so it can differ from its table's previous store in any key.
func (m *Manifest) losesQueue(place string, old *Manifest) bool {
	remaining := m.placesOf(m.pathsTo(place))
	return slices.ContainsFunc(old.pathsTo(place), func(o *ManifestOperator) bool {
		return o.onlyHolds() && !slices.Contains(remaining, old.place(o))
	})
}

// outdatedRows says how to bring one of a table's outputs up to date. previous is a store with which the table has to be
// compared, or nil. needsAllRows is set if even unchanged rows may look different in the output now.
func (m *Manifest) outdatedRows(table, sink *ManifestOperator, old *Manifest) (previous *ManifestStore, needsAllRows bool) {
	place := m.place(sink)
	previous = m.previousTable(place, old)
	if m.resumesAppending(sink, old) {
		return nil, false
	}
	if !old.hasPlace(place) || m.isAdded(sink, old) {
		return previous, previous != nil && sink.Output.Keyed // its columns may have changed while it was away
	}
	if table.Final() { // an outer join
		if m.isRebuilt(table.Store) {
			previous = old.Pins(m, table.Store)
		}
		return previous, false
	}
	hasOtherFunctions := previous != nil && !slices.Equal(old.rowFunctions(place), m.rowFunctions(place))
	needsAllRows = hasOtherFunctions || !slices.Equal(old.outputVersions(place), m.outputVersions(place)) || m.needsRefill(table, sink, old)
	previous = cmp.Or(previous, find(old.Stores, table.Store))
	switch {
	case previous == nil || previous.Holds != prop.HoldsNothing: // the output hasn't received the stored rows
		return nil, needsAllRows || m.isRebuilt(table.Store)
	case find(m.Stores, table.Store).isMigrated:
		previous, cannotCompare := m.migratedRows(table, sink, previous)
		return previous, needsAllRows || cannotCompare
	case previous.Name == table.Store && !m.isReplaced(table.Store):
		return nil, needsAllRows
	}
	// Equal stored rows can still give different results: a Sum of floats and a Mean store the same bytes. If the
	// aggregate has changed, send all rows.
	readsRowsDifferently := previous.Fold != find(m.Stores, table.Store).Fold && len(m.rowFunctions(place)) > 0
	// A store that was added mid-window never emitted its first, incomplete windows. The output lacks those rows, so
	// sending only the changed rows isn't enough.
	_, hasWithheldRows := old.Deployment().Began[previous.Name]
	// Windows that have expired from the previous store can't be compared. If the new store still has them, send all rows.
	keepsMoreWindows := find(m.Stores, table.Store).keepsClosedMS() > previous.keepsClosedMS()
	return previous, needsAllRows || readsRowsDifferently || hasWithheldRows || keepsMoreWindows
}

// correctedOutputs refuses the corrections that are impossible.
func (c *comparison) correctedOutputs() {
	for _, table := range c.new.storeOperators() {
		c.checkOpenWindows(table)
		for _, sink := range c.new.correctableOutputs(table) {
			previous, needsAllRows := c.new.outdatedRows(table, sink, c.old)
			if (previous == nil && !needsAllRows) || c.decisions[table.Store].Action == Refuse {
				continue
			}
			output := c.new.describeOutputs([]*ManifestOperator{sink})
			if why := c.whyNotCorrectable(table, sink, previous); why != "" {
				var note string
				if table.Past == prop.InWindows && sink.Calls == prop.NoCalls && sink.Output.WindowsOf == "" {
					note = "to fill the new topic with past windows too, add topology.WithHistory()"
				}
				c.refuse(sink.Name, fmt.Sprintf("%s has results of store %q that can't be corrected, because %s", output, table.Store, why), newOutput(sink.Name, note)).Reason = StaleOutput
			}
		}
	}
}

// checkOpenWindows refuses a rebuild that would leave an existing output with wrong results for the currently open
// windows.
func (c *comparison) checkOpenWindows(o *ManifestOperator) {
	was := find(c.old.Stores, o.Store)
	if was == nil || !c.new.isRebuilt(o.Store) {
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
			return now.Output.WindowsOf == o.Store && coversOpenRows && c.new.whyFrozen(now, c.old) == ""
		}
		if writers := c.new.sinksOf(c.old.place(sink)); len(writers) > 0 && !slices.ContainsFunc(writers, isResent) {
			output := c.old.describeOutputs([]*ManifestOperator{sink})
			c.refuse(sink.Name, fmt.Sprintf("%s has results of store %q that can't be corrected, because %s", output, o.Store, why),
				newOutput(sink.Name, "give the new topic topology.WithHistory()")).Reason = StaleOutput
		}
	}
}

func areSessions(w *plan.Windows) bool { return w != nil && w.Kind == plan.SessionWindows }

// maySplitSessions reports whether a store has sessions, and anything upstream of its operator has visibly changed.
func (c *comparison) maySplitSessions(was *ManifestStore, o *ManifestOperator) bool {
	if !areSessions(was.Windows) {
		return false
	}
	describe := func(m *Manifest, last *ManifestOperator) (lines []string) {
		for _, from := range m.walk(last.Inputs, m.dependencies) {
			store := cmp.Or(find(m.Stores, from.Store), &ManifestStore{})
			if c.new.leavesSnapshot(from.Store) {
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

// whyNotCorrectable says why an output can't receive a correction, or returns "". previous may be nil.
func (c *comparison) whyNotCorrectable(table, sink *ManifestOperator, previous *ManifestStore) string {
	now := find(c.new.Stores, table.Store)
	// A repartition topic or a queue delivers every record to all of its readers, including corrections meant for only
	// one.
	isShared := func(o *ManifestOperator) bool {
		isOtherReader := func(later *ManifestOperator) bool {
			return later != sink && (later.hasState() || later.Role == prop.Sink)
		}
		waits := o.Role == prop.Repartition || o.onlyHolds()
		return waits && slices.Contains(c.new.behind(table.Name), o) && slices.ContainsFunc(c.new.behind(o.Name), isOtherReader)
	}
	// After a repartition, a correction would move the next task's time, and so could expire that task's rows early.
	isRepartition := func(o *ManifestOperator) bool {
		return o.Role == prop.Repartition && slices.Contains(c.new.behind(table.Name), o)
	}
	switch {
	case slices.ContainsFunc(c.new.pathTo(sink), isShared):
		return "other operators share a repartition or a queue with it"
	case table.Final():
		return ""
	case slices.ContainsFunc(c.new.pathTo(sink), isRepartition):
		return "its rows pass a repartition"
	case sink.AppendOnly:
		return "its target can't delete rows"
	case previous == nil:
		return ""
	case c.hasOtherKeys(previous, now):
		return "the key type or the window has changed"
	case previous.Partitions != now.Partitions || c.repartitionedInput(previous) != "":
		return "the keys move to other partitions"
	case !previous.isReplaceable():
		return "the table is Permanent"
	}
	return ""
}

// describeOutputs returns a text such as "topic totals and sink rows".
func (m *Manifest) describeOutputs(sinks []*ManifestOperator) string {
	var names []string
	for _, sink := range sinks {
		if sink.Calls == prop.ForEffects {
			names = append(names, "sink "+sink.Name)
		} else {
			names = append(names, m.place(sink))
		}
	}
	return strings.Join(names, " and ")
}

// tablesWrittenTo returns the tables whose rows a sink receives.
func (m *Manifest) tablesWrittenTo(sink *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(m.storeOperators(), func(table *ManifestOperator) bool {
		return !slices.Contains(m.outputsOf(table).tables, sink)
	})
}
