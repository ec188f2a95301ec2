// Package timers has the building blocks for operators that do something at a time.
//
// An [Index] keeps entries in a store, in the order of their times, and a [KeyedIndex] has at most one for each id. A
// [Schedule] fires the entries of an index when their time has come, through the run.TimerService of the task. Timers, Delay,
// the time-to-live of tables and the waiting join are built on these. Entries that fit into memory only need a [MinHeap].
package timers
