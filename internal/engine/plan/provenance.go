package plan

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// Witness is a record that a reader has seen. An offset alone proves nothing, because a log that has lost its end gives the same
// offsets to other records. The zero value stands for no record.
type Witness struct {
	Offset, Timestamp int64
	Fingerprint       uint64
}

// WitnessOf returns the witness for a record.
func WitnessOf(r *Record) Witness { return Witness{r.Offset, r.Timestamp, r.Fingerprint()} }

// Provenance says from which history a committed offset comes. It is a part of the [CommitMetadata].
type Provenance struct {
	// Cluster is the [ClusterSum] of the cluster in which the offset was committed.
	Cluster uint32
	// At is the time of the commit in seconds since the Unix epoch, or 0. It is set only for an input topic.
	At int64
	// Last is a record of an input topic shortly before the offset. Its own offset is -1 after a move to another cluster.
	Last Witness
	// Cut is set if a move to this cluster has left the earlier records of an input behind.
	Cut bool
}

// ClusterSum returns a checksum of the id of a cluster, or 0 if it has none.
func ClusterSum(id string) uint32 { return crc32.ChecksumIEEE([]byte(id)) }

const provenanceField = ":from="

// AddTo adds the provenance to the text of a [CommitMetadata] that has none.
func (p Provenance) AddTo(metadata string) string {
	if p == (Provenance{}) {
		return metadata
	}
	text := strconv.AppendUint(append([]byte(metadata), provenanceField...), uint64(p.Cluster), 16)
	if p.At != 0 {
		text = fmt.Appendf(text, "@%x", p.At)
	}
	if p.Last != (Witness{}) || p.Cut {
		text = fmt.Appendf(text, ",%x,%x,%x", p.Last.Offset, p.Last.Timestamp, p.Last.Fingerprint)
	}
	if p.Cut {
		text = append(text, ",cut"...)
	}
	return string(text)
}

func parseProvenance(text string) (p Provenance) {
	fields := strings.Split(text, ",")
	sum, at, _ := strings.Cut(fields[0], "@")
	cluster, _ := strconv.ParseUint(sum, 16, 32)
	p.At, _ = strconv.ParseInt(at, 16, 64)
	if p.Cluster, p.Cut = uint32(cluster), len(fields) > 4; len(fields) >= 4 {
		p.Last.Offset, _ = strconv.ParseInt(fields[1], 16, 64)
		p.Last.Timestamp, _ = strconv.ParseInt(fields[2], 16, 64)
		p.Last.Fingerprint, _ = strconv.ParseUint(fields[3], 16, 64)
	}
	return p
}
