package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// The actions for an output, besides [Refuse].
const (
	// FillOutput sends past results to a new output.
	FillOutput Action = "fill"
	// Correct replaces results that an output already has.
	Correct Action = "correct"
	// Continue sends only future results.
	Continue Action = "continue"
)

const staleRowsText = "rows that the program no longer computes can remain (if there are any, delete them by hand)"

// outputDecisions returns a decision for each output that the deploy affects. The other differences must be known.
func (c *comparison) outputDecisions() (decisions []Decision) {
	corrections := c.corrections()
	for _, sink := range c.new.Sinks() {
		place := c.new.PlaceOf(sink)
		own := slices.DeleteFunc(slices.Clone(corrections), func(other manifest.Correction) bool { return other.Output != place })
		why := c.whyAffected(sink, own)
		name := describeOutputs(c.new, sink)
		if why == "" || slices.ContainsFunc(decisions, func(d Decision) bool { return d.Output == name }) {
			continue
		}
		action, effect := c.effectOn(sink, own)
		d := Decision{Action: action, Output: name, Why: clauses(why, effect), sink: sink.Name}
		decisions = append(decisions, d)
		for i := range c.found {
			if other := &c.found[i]; other.Operator == sink.Name && (other.Class == New || other.Class == Rebuilt) {
				other.isRoutine = true
			}
		}
		if class, isLogged := c.classOf(sink, action); isLogged {
			c.found = append(c.found, Difference{Class: class, Operator: sink.Name, What: name + ": " + d.Why, isRoutine: true})
		}
	}
	return decisions
}

// classOf returns the class of the difference that stands for an output's decision, or false if others cover it.
func (c *comparison) classOf(sink *manifest.Operator, action Action) (Class, bool) {
	if action == Correct || c.collects(sink) {
		return Rebuilt, true
	}
	return Safe, c.wantsCollection(sink) || c.whyRefilled(sink) != ""
}

// whyAffected says why a deploy concerns an output. It returns "" if it doesn't, or if that depends on a refused store.
func (c *comparison) whyAffected(sink *manifest.Operator, corrections []manifest.Correction) string {
	var upstream string
	for _, from := range c.new.Walk(sink.Senders(), c.new.Feeders) {
		switch d := c.decisions[from.Store]; {
		case d == nil || d.Action == Keep:
		case d.Action == Refuse:
			return ""
		case upstream == "":
			upstream = fmt.Sprintf("follows %q", from.Store)
		}
	}
	why := cmp.Or(c.whyRefilled(sink), upstream)
	place := c.new.PlaceOf(sink)
	hasNewVersion := !slices.Equal(outputVersions(c.old, place), outputVersions(c.new, place))
	receivesRows := len(corrections) > 0 || c.backfilledFrom(sink.Name) != nil || c.wantsCollection(sink)
	if why == "" && (receivesRows || hasNewVersion) {
		return "the operators before it have changed"
	}
	return why
}

// effectOn says what an affected output will receive.
func (c *comparison) effectOn(sink *manifest.Operator, corrections []manifest.Correction) (Action, string) {
	isReAdded := c.old.Retired(c.new.PlaceOf(sink)) != nil
	action := FillOutput
	if isReAdded || c.existedBefore(sink) {
		action = Correct
	}
	one := findFunc(c.collections, func(one collection) bool { return one.sink == sink })
	if one != nil && (one.obstacle.why == "" || c.backfilledFrom(sink.Name) == nil) {
		return c.effectOfCollection(*one, action)
	}
	windows := windowsFor(c.new, sink)
	switch tables := c.backfilledFrom(sink.Name); {
	case slices.Contains(c.republished, sink):
		return FillOutput, "first receives the results of all retained input"
	case windows != nil && (len(corrections) == 0 || c.decisions[windows.Store].Action == StartEmpty):
	case windows != nil && c.whyFrozen(sink) != "":
		return Continue, "closed windows keep their results, because " + c.whyFrozen(sink)
	case windows != nil:
		return action, c.resentWindows(windows, sink, corrections[0])
	case len(corrections) > 0 && areOfJoin(c.new.Store(corrections[0].Store).Windows):
	case len(corrections) == 1 && mappedTable(c.new, sink) != nil && c.isRebuilt(corrections[0].Store):
		return action, c.correctedRows(corrections) + "; rows that the table no longer has remain (to have them deleted, use MapRows instead of Stream)"
	case len(corrections) > 0:
		return action, c.correctedRows(corrections)
	case tables != nil && isReAdded:
		return action, "receives all rows of " + c.describeTables(tables) + ", but no deletions that it has missed"
	case tables != nil:
		return action, "receives all rows of " + c.describeTables(tables)
	}
	switch {
	case isReAdded:
		return Continue, "will lack the results that the app has computed since it last wrote there"
	case !c.hasMissedInput(sink):
		return Continue, "begins with its input"
	case action == Correct:
		return Continue, "receives only future results, and earlier ones stay as they are" + correctionHint(c.new, sink)
	}
	return Continue, "receives only future results" + correctionHint(c.new, sink)
}

// correctionHint returns a parenthesis about how an output could receive past results too, or "".
func correctionHint(m *manifest.Manifest, sink *manifest.Operator) string {
	if needsCollector(m, sink) {
		return " (to compute the past results again, " + laterAdvice(sink) + ".FromRetained())"
	}
	return ""
}

func (c *Change) correctedRows(corrections []manifest.Correction) string {
	var tables []string
	var deletions string
	rows := "the changed rows"
	for _, correction := range corrections {
		tables = append(tables, correction.Store)
		if correction.Previous == "" || correction.FormerKeys {
			rows = "all rows"
		}
		if correction.Previous != "" {
			deletions = ", including deletions"
		}
	}
	return fmt.Sprintf("receives %s of %s%s", rows, c.describeTables(slices.Compact(tables)), deletions)
}

func (c *Change) describeTables(stores []string) string {
	if slices.ContainsFunc(stores, func(name string) bool { return c.new.Store(name).Windows != nil }) {
		return listOf("store", stores) + " that are within its Retention"
	}
	return listOf("store", stores)
}

// resentWindows says which windows a keyed output will receive again.
func (c *comparison) resentWindows(table, sink *manifest.Operator, correction manifest.Correction) string {
	text := fmt.Sprintf("receives all windows that store %s has kept", table.Store)
	isRebuilt := c.decisions[table.Store].Action == Replay
	switch {
	case isRebuilt && c.missingUntil(table) != plan.NoTime:
		text = "receives the windows from " + plan.TimeText(table.Windows.PartialUntil(c.missingUntil(table))+1) + " on"
	case isRebuilt:
		text = "receives all windows"
	case c.lacksClosedWindows(table):
		text = fmt.Sprintf("receives only the windows within the Retention of store %s, unless you raise the Version of %q", table.Store, table.Name)
	}
	if frozen := c.old.Entry(correction.Output).FrozenUntil; frozen > 0 && !c.isEmptyAgain(sink) {
		text += ", except those that had closed by " + plan.TimeText(frozen)
	}
	if slices.ContainsFunc(pathTo(c.new, sink), (*manifest.Operator).ChangesKey) {
		text += ", if its keys include the window"
	}
	hasForgotten := slices.ContainsFunc(c.old.SinksOf(correction.Output), func(was *manifest.Operator) bool { return was.Output.WindowsOf == "" })
	isUnknown := c.predecessorIn(correction.Output, table.Store) == nil
	switch {
	case correction.Previous != "" && !hasForgotten:
		text += "; the previous store's other rows for these windows are deleted"
	case c.hasRows(sink) && (isRebuilt || isUnknown):
		text += "; " + staleRowsText
	}
	if correction.NeedsAllWindows {
		text += "; if older windows have expired, no row is deleted unless you add FromRetained"
	}
	return text
}
