package plan

// InFlight describes the records that were waiting in a repartition topic when a deploy took over. It is part of the
// manifest, so it takes effect with the deploy's commit, and a task that restarts treats the records the same way again.
type InFlight struct {
	// Ends holds the topic's end offsets at the deploy, by partition.
	Ends []int64 `json:"ends"`
	// Generation becomes the records' [Stamp.RebuiltIn].
	Generation int64 `json:"generation"`
	// Superseded is set if no operator needs the records. Tasks skip them without decoding them.
	Superseded bool `json:"superseded,omitempty"`
	// PartialsOf names the store to which the partial aggregates among the records belong, or is "".
	PartialsOf string `json:"partials_of,omitempty"`
}

// Includes reports whether a record was written before the deploy.
func (f *InFlight) Includes(partition int32, offset int64) bool {
	return int(partition) < len(f.Ends) && offset < f.Ends[partition]
}
