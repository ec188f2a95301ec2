// Package model is the definition of the DSL: an interpreter that gives the results which every run of a topology must give.
//
// It has one thread, maps and slices. It knows nothing of tasks, commits, caches or watermarks, and shares no code with the
// operators. Read program.go for what a program is, run.go for time and order, and the other files for the operators. Package
// generate compares the engine with it.
//
// Keys and values are strings, and all times are milliseconds.
package model

// Program is a topology as plain data. Its steps are in the order in which the program calls the operators.
type Program []Step

// Op is an operator. Methods of the DSL that differ only in the signature of their function are one Op.
type Op string

// The operators. Unless a comment says otherwise, one reads a stream and has the name of its method.
const (
	// Absent is the place of a step that only an earlier or later program has.
	Absent Op = ""
	From   Op = "From"
	// Global is the table of a whole topic.
	Global Op = "Global"
	// To writes a stream or a table to a topic.
	To Op = "To"
	// Side is the second output of its input: the other records of a Branch or a Process, the late ones of an Aggregate, or the
	// unmatched ones of JoinTableWithin.
	Side Op = "Side"

	Filter        Op = "Filter"
	Peek          Op = "Peek"
	Branch        Op = "Branch"
	Merge         Op = "Merge"
	MapValues     Op = "MapValues"
	Async         Op = "Async"
	FlatMapValues Op = "FlatMapValues"
	SelectKey     Op = "SelectKey"
	Map           Op = "Map"
	FlatMap       Op = "FlatMap"
	Repartition   Op = "Repartition"
	InOrder       Op = "InOrder"
	Distinct      Op = "Distinct"
	Delay         Op = "Delay"
	// Cut writes a stream to a topic, from which a second app with the rest of the program reads it. That must change nothing.
	Cut Op = "Cut"
	// Retime is a processor without state that adds Span to the event time.
	Retime Op = "Retime"
	// Process is a processor with a store, for one stream or two. If Span is set, it also has timers.
	Process Op = "Process"

	GroupBy    Op = "GroupBy"
	GroupByKey Op = "GroupByKey"
	// Aggregate reads a group, or two of them as Cogroup does, or a table with windows as Rewindow does. See also [Step.RollUp].
	Aggregate Op = "Aggregate"

	ToTable          Op = "ToTable"
	ToVersionedTable Op = "ToVersionedTable"
	// These read a table. Updates is its method Stream, and Regroup is GroupBy with an aggregation of the groups.
	Updates     Op = "Updates"
	FilterTable Op = "FilterTable"
	MapTable    Op = "MapTable"
	MapRows     Op = "MapRows"
	Suppress    Op = "Suppress"
	Regroup     Op = "Regroup"
	DropWindow  Op = "DropWindow"
	Top         Op = "Top"
	TopBy       Op = "TopBy"

	JoinTable       Op = "JoinTable"
	JoinTableWithin Op = "JoinTableWithin"
	JoinGlobal      Op = "JoinGlobal"
	JoinStreams     Op = "JoinStreams"
	JoinTables      Op = "JoinTables"
	JoinForeign     Op = "JoinForeign"
)

// Step is an operator with its parameters.
type Step struct {
	Op Op
	// In has the indexes of the steps that it reads.
	In []int
	// Salt chooses its functions, see functions.go. If F is set, it stands for the functions that return a key or a value, and for
	// predicates, which accept if it returns anything.
	Salt int
	F    func(args ...string) string `json:"-"`
	// Mark is appended to the values that its function returns, so that a changed function shows in the results.
	Mark string
	// Fails makes its function fail on some records, which its policy skips.
	Fails bool

	// Span is the duration of an operator that has one: the range, wait or limit.
	Span int64
	// TTL is the time-to-live of its rows, or 0.
	TTL int64
	// Left and Outer are the kind of a join. An outer join has both.
	Left, Outer bool
	// Before, After and Grace are the window of a join of streams. Grace is also that of Windows.
	Before, After, Grace int64
	Fold                 Fold
	Windows              Windows
	// CompleteFrom is set after a start from now, or a reset over truncated input. Windows that start earlier have no results, and neither
	// do a join's earlier unmatched records.
	CompleteFrom int64
	// N is the length of a ranking.
	N int
	// Shares is an earlier Process whose store a Process uses, or 0.
	Shares int

	// These are the options of From. Ahead and Jump are those of TimeGuards.
	LoadFirst, MovesTime  bool
	Ahead, Jump, Disorder int64

	// How has the choices that must not change any result.
	How How
}

// How says how a step is written in the DSL. The interpreter never reads it.
type How struct {
	// Form chooses among equivalent methods and options.
	Form int
	// Partitions is 0 for the default number. Otherwise its topic has Partitions-1 more than the others.
	Partitions int32
	// Scattered is set for a source whose records are in any partition. EventTime is set if their times are in their values.
	Scattered, EventTime bool
	// Topic is the name of the topic of a From, a Global or a To, if not the default one. Sink is set for a To that is a ToSink.
	Topic string
	Sink  bool
	// Source is set for a From that is a FromSource. With LoadFirst, it is a TableFromSource whose records are all in its snapshot.
	Source bool
	// Quiet is set for a source whose records stop early.
	Quiet bool
	// AnyOrder is set for an aggregation that opts out of order.
	AnyOrder bool
	// RollUp is set for a result of [Step.RollUp].
	RollUp bool
	// Added is set for a step that a deploy adds while the app runs, together with those that need it.
	Added bool
	// Version and Past are those of the option Version, and History stands for WithHistory. They decide what a [Deploy] does.
	Version int
	Past    Past
	History bool
}

// Past is a new version's choice about earlier records, or "" for an exact rebuild.
type Past string

// The choices.
const (
	FromNow      Past = "FromNow"
	FromRetained Past = "FromRetained"
)

// Fold is the kind of an aggregation.
type Fold string

// Reduce and Chain depend on the order of the records. Chain and Total are an Aggregate, and Total has a Merger.
const (
	Count  Fold = "Count"
	Reduce Fold = "Reduce"
	Chain  Fold = "Chain"
	Total  Fold = "Total"
	Sum    Fold = "Sum"
	Min    Fold = "Min"
	Max    Fold = "Max"
	Mean   Fold = "Mean"
	First  Fold = "First"
	Last   Fold = "Last"
)

// Windows are the windows of an aggregation. The zero value stands for none.
type Windows struct {
	Kind WindowKind
	// Size is also the gap of sessions and the difference of sliding windows.
	Size, Advance int64
	OnClose       bool
}

// WindowKind is a kind of windows.
type WindowKind string

// Tumbling windows are hopping ones that advance by their size. Days, weeks and months are those of [Zone], and weeks begin on Monday.
const (
	Hopping WindowKind = "Hopping"
	Days    WindowKind = "Days"
	Weeks   WindowKind = "Weeks"
	Months  WindowKind = "Months"
	Session WindowKind = "Session"
	Sliding WindowKind = "Sliding"
)

// Window has the bounds of a window.
type Window struct{ Start, End int64 }

// Record is a record, or an update of a table.
type Record struct {
	// Key and Value are "" if they are null.
	Key, Value string
	// Window is a part of the key in a table with windows.
	Window Window
	// Time is the event time.
	Time int64

	// created is set if an operator has made the record or has held it back. That changes when it is late, see [node.reached].
	created bool
}

// Event is a record in the topic of a source.
type Event struct {
	// Source is the index of a From or a Global.
	Source     int
	Partition  int32
	Key, Value string
	Time       int64
	// Ahead is how far the event time is ahead of the Kafka timestamp.
	Ahead int64
}
