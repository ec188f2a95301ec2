// Package prop has the properties that each operator declares about itself.
//
// Many features cut across all operators. A deploy must know in which stores records wait, a replay how far a result looks
// back, and the compiler which inputs it has to sort. If each of them kept a list of operators, a new operator would be missing
// from some, and a deploy would lose its records without a word. So the function of the DSL that creates an operator states its
// [Properties], and these features read only those. The kind of an operator, such as "filter", is only a label for people.
//
// No property has a default: the zero values are invalid, and topology.Build reports an operator that leaves one out.
package prop

import "reflect"

// Properties describe an operator. They are a part of the plan, the manifest and the status of an app.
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

// Role is the place of an operator in the graph.
type Role string

// The roles.
const (
	Source      Role = "source"      // reads a topic
	Sink        Role = "sink"        // writes a topic, or another system through one
	Repartition Role = "repartition" // writes an internal topic and reads it, so that all records of a key are in one partition
	Grouping    Role = "grouping"    // a step behind which the compiler inserts a repartition
	Step        Role = "step"        // gets the results of its inputs
	SideOutput  Role = "side-output" // gets the records that its input sends to it in particular, as a branch does
	LateOutput  Role = "late-output" // a side output with the late records of its input
	Store       Role = "store"       // gets no records: it is a store that processors have among their inputs
)

// Keys says in which task an operator needs its records, and whether its results are still in the partitions of their keys.
type Keys string

// The uses of keys.
const (
	SameKeys     Keys = "same"       // works in any task, and keeps the keys
	NewKeys      Keys = "new"        // works in any task, and can change the keys
	ByKey        Keys = "by-key"     // needs all records of a key in one task, and keeps the keys
	ByKeyNewKeys Keys = "by-key-new" // needs all records of a key in one task, and can change the keys
)

// NeedsKey reports whether all records of a key must reach the same task.
func (p Properties) NeedsKey() bool { return p.Keys == ByKey || p.Keys == ByKeyNewKeys }

// ChangesKey reports whether results can have other keys than their records.
func (p Properties) ChangesKey() bool { return p.Keys == NewKeys || p.Keys == ByKeyNewKeys }

// Emits says how the results of an operator relate to its input. It tells whether a later result replaces an earlier one.
type Emits string

// The kinds of results.
const (
	Records       Emits = "records"        // a stream, with no further promise
	OneEach       Emits = "one-each"       // one record for each that it gets
	Subset        Emits = "subset"         // the records that a function accepts
	Rows          Emits = "rows"           // the updates of a table
	MappedRows    Emits = "mapped-rows"    // the updates of a table, one for each update of its input
	Changes       Emits = "changes"        // what has changed in a table since its last result, so a reader needs all of them
	Updates       Emits = "updates"        // the updates of its input table as a stream, with their windows in the keys
	WindowUpdates Emits = "window-updates" // the same without the windows, so several rows share a key
)

// Order says whether the results of an operator depend on the order of its input.
type Order string

// The orders.
const (
	AnyOrder     Order = "any"     // they do not, apart from the single updates of a table
	ArrivalOrder Order = "arrival" // they can, but the program has asked it to take records as they arrive
	TimeOrder    Order = "time"    // they can, so it gets its records in the order of their turns
)

// State says from which inputs the state of an operator came. A reset that reads such an input again must delete the state.
type State string

// The origins of state.
const (
	Stateless      State = "none"
	Queue          State = "queue"      // it has only records that wait, and nothing that was computed from earlier ones
	FromInputs     State = "inputs"     // it is computed from the records of all its inputs
	FromProcessors State = "processors" // the processors that declare the store compute it from their inputs
)

// Past says how far back the records go on which a result depends. A table that the operator looks up has its own past.
type Past string

// The extents of the past.
const (
	NoPast     Past = "none"    // only the current record
	LatestRow  Past = "latest"  // the last record of the key, however old it is
	InWindows  Past = "windows" // the records in its windows
	OwnResults Past = "results" // what it has emitted within the size of its windows, which in turn depends on earlier results
	AllPast    Past = "all"     // any earlier record
)

// Holds says what waits in the store of an operator although the offset of its record is committed. A deploy that drops the
// store would lose these results.
type Holds string

// What can wait.
const (
	HoldsNothing   Holds = "none"
	HoldsCalls     Holds = "calls"     // records until their calls return, which needs no further input
	HoldsRecords   Holds = "records"   // records until a time
	HoldsUnmatched Holds = "unmatched" // records until its second input, a table, has their row, or until a time limit
	HoldsTimers    Holds = "timers"    // timers until they fire
	HoldsUpdates   Holds = "updates"   // the last update of each key until a time limit
	HoldsWindows   Holds = "windows"   // results until their windows close
	HoldsSamples   Holds = "samples"   // metrics until their intervals close, by rules that the plan does not know
)

// Final reports whether results wait for the close of their window, and are emitted once.
func (p Properties) Final() bool { return p.Holds == HoldsWindows || p.Holds == HoldsSamples }

// Time says what an operator does when event time advances.
type Time string

// The uses of event time.
const (
	Timeless    Time = "none"
	TaskTime    Time = "task"      // rows or waiting records expire by the event time of its task
	Watermark   Time = "watermark" // it closes windows or releases updates, so the watermark must reach it through repartitions
	EventTimers Time = "timers"    // it emits records when timers in event time fire
)

// Clock says what an operator does when the wall clock advances.
type Clock string

// The uses of the clock.
const (
	NoClock       Clock = "none"
	ClockWhenIdle Clock = "when-idle" // the clock stands in for event time, once the input up to then is proven to be processed
	WallTimers    Clock = "timers"    // it emits records when timers by the clock fire
)

// HasTimers reports whether timers of either kind make the operator emit records.
func (p Properties) HasTimers() bool { return p.Time == EventTimers || p.Clock == WallTimers }

// Calls says what an operator has to do with the world outside of its task.
type Calls string

// The contacts with the outside.
const (
	NoCalls      Calls = "none"
	ForEffects   Calls = "effects" // it calls the outside, but its results do not depend on that
	ForAnswers   Calls = "answers" // its results have the answers of calls
	GlobalLookup Calls = "global"  // it looks up a global table, which follows its topic independently of event time
)
