// Package aggregate has the aggregations by key, and what they share with those of package window: the description of an
// [Aggregation], and the combiner that aggregates records before their repartition, see [Combine].
package aggregate
