// Package timers provides the building blocks for operators that schedule work.
//
// An [Index] keeps time-ordered entries in a store, and a [KeyedIndex] allows at most one entry per ID. A [Schedule]
// fires an index's entries when they are due, using the task's run.TimerService. A [Coverage] fills an index from
// another store. Timers, Delay, table expiry, the waiting join and outer joins of streams are built on these types.
// If the entries fit into memory, a [minheap.Heap] is enough.
package timers
