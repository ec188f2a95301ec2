// Package window runs the operators that keep records for a span of event time: aggregations in windows, Suppress and
// Distinct. It builds on package run and its building blocks.
//
// There are two kinds of windows. The bounds of tumbling, hopping and calendar windows are fixed, so all keys share them.
// The cache has one page for each open window, and closing a window emits and drops its page (fixed.go). The bounds of
// sessions and sliding windows come from the records of one key. They are spans, which close one by one in the order of
// their ends (spans.go).
//
// Hopping and sliding windows overlap. If their aggregates can be merged and only closed windows are emitted, neither way is used:
// a record is added once, to its slice of time, and windows are merged from slices (sliced.go).
//
// Only [Windowed] knows the types of the user. It passes a fold to the code for the windows, which is not generic, so
// that the compiler does not compile it again for each aggregation of a program.
package window
