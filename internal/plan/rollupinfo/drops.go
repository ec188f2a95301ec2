package rollupinfo

// The reasons for which a rollup drops a sample, as values for plan.DropReason. A rollup counts samples, not records.
// It also uses plan.DropDuplicate, for a sample that was resent.
const (
	// DropLateSample means that the sample's shortest window had closed. The sample still counts toward totals and toward
	// longer windows that were open.
	DropLateSample = "late-sample"
	// DropOldSample means that the sample is too old for the rollup to tell whether it is a duplicate.
	DropOldSample = "too-old-sample"
	// DropCollision: the sample comes from another sender with the same labels.
	DropCollision = "colliding-sample"
	// DropUnorderedSample: a later sample of the series has overtaken this one.
	DropUnorderedSample = "unordered-sample"
	// DropRefusedSample: the receiver has refused the sample.
	DropRefusedSample = "refused-sample"
	// DropUnknownSeries: the labels of the sample are in a part of the topic that the rollup has not read.
	DropUnknownSeries = "unknown-series"
	// DropReplica: the series has a sample of another replica for that time.
	DropReplica = "other-replica"
	// DropNaN: the value is not a number.
	DropNaN = "not-a-number"
)
