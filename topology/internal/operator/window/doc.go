// Package window implements the operators that keep records for a period of event time: windowed aggregations,
// Suppress and Distinct.
//
// There are two kinds of windows. Tumbling, hopping and calendar windows have fixed bounds that all keys share. The
// cache has one page per open window, and closing a window emits and drops its page (fixed.go). Sessions and sliding
// windows take their bounds from each key's records. We call them spans, and close them one by one in order of end
// time (spans.go).
//
// Hopping and sliding windows overlap. If their aggregates are mergeable and only final results are emitted, a
// cheaper method applies: each record is added once, to a slice of time, and the slices are merged into windows
// (sliced.go).
//
// Only [Windowed] knows the user's types. It wraps them in a fold, so that the windowing code isn't generic and
// doesn't have to be recompiled for each aggregation in a program.
package window
