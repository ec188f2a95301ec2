package checkpoint

import "github.com/leatlog/leat/internal/plan"

// Provenance ties an offset to the log in which it was committed. With it, an app notices that a tool has copied its
// offsets from another cluster, that the cluster was restored from a backup, or that an input has lost records. Only
// Cluster is set for a repartition topic.
type Provenance struct {
	// Cluster is the checksum of the cluster's ID, or 0 if the cluster has none.
	Cluster NameSum `cbor:"1,keyasint,omitzero"`
	// At is the wall time of the commit, in seconds since the Unix epoch.
	At int64 `cbor:"2,keyasint,omitzero" unit:"number"`
	// Last identifies a record shortly before the committed offset, to check later that the log still contains it.
	Last Witness `cbor:"3,keyasint,omitzero"`
	// Cut means that a move to this cluster has left the input's earlier records behind.
	Cut bool `cbor:"4,keyasint,omitzero"`
	// Offset is a copy of the offset that the task committed. If the two differ, another program has changed the offset
	// since. It is nil if a restore or a rescale computed the offset.
	Offset *int64 `cbor:"5,keyasint,omitzero" unit:"offset"`
	// LostUntil is set only if Leat 0.2 has reset the app. It is an upper bound for the event times of the records that the
	// partition had lost by then, see [Commit.Timeline].
	LostUntil int64 `cbor:"6,keyasint,omitzero" unit:"time"`
}

// IsFromOtherCluster reports whether the offset is known to have been committed on a cluster with a different ID.
func (p Provenance) IsFromOtherCluster(cluster string) bool {
	return p.Cluster != 0 && p.Cluster != SumOf(cluster)
}

// IsFor reports whether the checkpoint is known to belong to the topic with this ID.
func (c Checkpoint) IsFor(topic [16]byte) bool { return topic != [16]byte{} && c.TopicID == topic }

// SetByOthers reports whether another program has set the offset. Some programs replace the checkpoint, and others
// leave it in place. A checkpoint that was left in place still tells where the offset came from, but a task must not
// continue with it.
func (c Commit) SetByOthers() bool {
	own := c.Checkpoint.Provenance.Offset
	return c.Foreign || (own != nil && *own != c.Offset)
}

// Witness identifies a record that a reader has seen. The zero value stands for no record.
//
// An offset alone can't identify a record. If a log is restored from a backup that ends at offset 100, new records
// will get the offsets from 100 on for a second time. Their fingerprints will differ, though.
type Witness struct {
	// Offset is -1 if the record has since been copied to an unknown offset.
	Offset      int64  `cbor:"1,keyasint,omitzero" unit:"offset"`
	Timestamp   int64  `cbor:"2,keyasint,omitzero" unit:"time"`
	Fingerprint uint64 `cbor:"3,keyasint,omitzero"`
}

// WitnessOf returns the witness for a record.
func WitnessOf(r *plan.Record) Witness {
	return Witness{Offset: r.Offset, Timestamp: r.Timestamp, Fingerprint: r.Fingerprint()}
}
