// Package aggregate implements aggregations by key. It also contains the parts shared with package window: the
// [Aggregation] description, and the combiner that pre-aggregates records before a repartition (see [Combine]).
package aggregate
