// Package prop defines the properties that each operator declares about itself.
//
// Many features cut across all operators. A deploy must know which stores hold waiting records, a replay must know
// how far back a result depends on its input, and the compiler must know which inputs to sort. If each feature kept
// its own list of operators, a new operator would be missing from some lists, and a deploy could silently lose its
// records. So the DSL function that creates an operator declares its [Properties], and features rely only on those.
// An operator's kind, such as "filter", is only a display label.
//
// Properties have no defaults. The zero values are invalid, and topology.Build reports any operator that omits one.
package prop

import "reflect"

// Properties describe an operator's behavior. They appear in an app's plan, manifest and status.
type Properties struct {
	Role  Role  `json:"role"`
	Keys  Keys  `json:"keys"`
	Emits Emits `json:"emits"`
	Order Order `json:"order"`
	State State `json:"state"`
	Past  Past  `json:"past"`
	Holds Holds `json:"holds"`
	Time  Time  `json:"time"`
	Clock Clock `json:"clock"`
	Calls Calls `json:"calls"`
}

// Pure returns the properties of an operator whose results depend only on the current record, and which emits them at once.
func Pure(role Role, keys Keys, emits Emits) Properties {
	return Properties{role, keys, emits, AnyOrder, Stateless, NoPast, HoldsNothing, Timeless, NoClock, NoCalls}
}

// Missing returns the names of the properties that are not declared.
func (p Properties) Missing() (names []string) {
	for field, value := range reflect.ValueOf(p).Fields() {
		if value.IsZero() {
			names = append(names, field.Name)
		}
	}
	return names
}

// Role is an operator's function in the graph.
type Role string

// The roles.
const (
	Source      Role = "source"      // reads a topic
	Sink        Role = "sink"        // writes a topic, which may feed an external system
	Repartition Role = "repartition" // writes an internal topic and reads it, so that all records of a key are in one partition
	Grouping    Role = "grouping"    // a step after which the compiler inserts a repartition
	Step        Role = "step"        // processes its inputs' results
	SideOutput  Role = "side-output" // receives only the records explicitly routed to it, like a branch
	LateOutput  Role = "late-output" // a side output for late records
	Store       Role = "store"       // a store that processors list as an input; it receives no records
)

// Keys says whether an operator needs its input partitioned by key, and whether it can change keys.
type Keys string

// The values of Keys.
const (
	SameKeys     Keys = "same"       // works in any task, and keeps the keys
	NewKeys      Keys = "new"        // works in any task, and can change the keys
	ByKey        Keys = "by-key"     // needs all records of a key in one task, and keeps the keys
	ByKeyNewKeys Keys = "by-key-new" // needs all records of a key in one task, and can change the keys
)

// NeedsKey reports whether all records of a key must reach the same task.
func (p Properties) NeedsKey() bool { return p.Keys == ByKey || p.Keys == ByKeyNewKeys }

// ChangesKey reports whether a result's key can differ from its input record's key.
func (p Properties) ChangesKey() bool { return p.Keys == NewKeys || p.Keys == ByKeyNewKeys }

// Emits says how the results of an operator relate to its input. It tells whether a later result replaces an earlier one.
type Emits string

// The kinds of results.
const (
	Records       Emits = "records"        // a stream, with no further promise
	OneEach       Emits = "one-each"       // exactly one result per input record
	Subset        Emits = "subset"         // the records that a function accepts
	Rows          Emits = "rows"           // the updates of a table
	MappedRows    Emits = "mapped-rows"    // the updates of a table, one for each update of its input
	Changes       Emits = "changes"        // deltas to a table, so a reader must not miss any
	Updates       Emits = "updates"        // the updates of its input table as a stream, with their windows in the keys
	WindowUpdates Emits = "window-updates" // a windowed table's updates without the windows in the keys, so rows can share a key
)

// Order says whether the results of an operator depend on the order of its input.
type Order string

// The values of Order.
const (
	AnyOrder     Order = "any"     // order affects at most a table's intermediate updates
	ArrivalOrder Order = "arrival" // order matters, but the program has opted for arrival order
	TimeOrder    Order = "time"    // order matters, so the input is sorted by time
)

// State says where an operator's state comes from. A reset that rereads an input must delete the state computed from
// it.
type State string

// The origins of state.
const (
	Stateless      State = "none"
	Queue          State = "queue"      // only waiting records, nothing computed
	FromInputs     State = "inputs"     // computed from all of the operator's inputs
	FromProcessors State = "processors" // computed by the processors that use the store
)

// Past says which earlier records can affect an operator's result. Lookup tables don't count, because they declare
// their own Past.
type Past string

// The values of Past.
const (
	NoPast     Past = "none"    // only the current record
	LatestRow  Past = "latest"  // the last record of the key, however old it is
	InWindows  Past = "windows" // the records in its windows
	OwnResults Past = "results" // its own results within one window size, which in turn depend on earlier ones
	AllPast    Past = "all"     // any earlier record
)

// Forgets reports whether the operator's windows say how far back it remembers. Such an operator needs no older input.
func (p Properties) Forgets() bool { return p.Past == InWindows || p.Past == OwnResults }

// Holds says what unfinished work an operator keeps in its store after the input offsets are committed. A deploy that
// drops the store would lose that work.
type Holds string

// The values of Holds.
const (
	HoldsNothing   Holds = "none"
	HoldsCalls     Holds = "calls"     // records waiting for calls, which finish without further input
	HoldsRecords   Holds = "records"   // records delayed until a certain time
	HoldsUnmatched Holds = "unmatched" // records waiting for a matching table row, up to a time limit
	HoldsTimers    Holds = "timers"    // timers that haven't fired
	HoldsUpdates   Holds = "updates"   // each key's latest update, suppressed up to a time limit
	HoldsWindows   Holds = "windows"   // the results of open windows
	HoldsSamples   Holds = "samples"   // a rollup's open intervals, whose rules the plan doesn't know
)

// Final reports whether each result is emitted once, when its window closes.
func (p Properties) Final() bool { return p.Holds == HoldsWindows || p.Holds == HoldsSamples }

// Time says what an operator does when event time advances.
type Time string

// The uses of event time.
const (
	Timeless    Time = "none"
	TaskTime    Time = "task"      // rows or waiting records expire by the event time of its task
	Watermark   Time = "watermark" // it closes windows or releases updates, so the watermark must reach it through repartitions
	EventTimers Time = "timers"    // it emits records when event-time timers fire
)

// Clock says what an operator does when the wall clock advances.
type Clock string

// The uses of the clock.
const (
	NoClock       Clock = "none"
	ClockWhenIdle Clock = "when-idle" // wall time stands in for event time once all input is processed
	WallTimers    Clock = "timers"    // it emits records when wall-time timers fire
)

// HasTimers reports whether timers of either kind make the operator emit records.
func (p Properties) HasTimers() bool { return p.Time == EventTimers || p.Clock == WallTimers }

// Calls says how an operator interacts with anything outside its task.
type Calls string

// The values of Calls.
const (
	NoCalls      Calls = "none"
	ForEffects   Calls = "effects" // it has side effects, which don't affect its results
	ForAnswers   Calls = "answers" // its results depend on the responses to external calls
	GlobalLookup Calls = "global"  // it looks up a global table, which follows its topic independently of event time
)
