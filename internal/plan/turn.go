package plan

import (
	"cmp"
	"encoding/binary"
	"math"
	"math/bits"
	"strings"
)

// Turn is a record's position in the processing order. The reference model defines that order: one thread takes the
// source records and timers by time, and passes each through the whole graph, depth first. A record carries its turn
// from task to task, so each task can sort its input without coordinating with other tasks. Package watermark explains
// the design.
//
// Turns compare field by field:
//
//	                  Time             Rank           Partition   Offset              Path
//	source record     partition time   of the source  its own     its own             steps
//	result of a timer when it fires    of the timer   0           set by the timer    what fired, then steps
//
// Path orders the results of one source record. Suppose that a task splits the line at offset 7 into "to" and "be", and
// repartitions the words. Both keep the line's Time, Rank, Partition and Offset. The task numbers its outputs and
// appends that number to Path as a step, so "to" sorts before "be". Every further topic adds another step.
type Turn struct {
	// Time is in milliseconds since the Unix epoch.
	Time int64 `json:"time" cbor:"1,keyasint,omitzero" unit:"time"`
	// Rank breaks ties in Time: tables before streams, sources before timers, and timers in operator order. See [Rank].
	Rank      int32  `json:"rank,omitempty" cbor:"2,keyasint,omitzero"`
	Partition int32  `json:"partition,omitempty" cbor:"3,keyasint,omitzero"`
	Offset    int64  `json:"offset,omitempty" cbor:"4,keyasint,omitzero" unit:"number"`
	Path      string `json:"path,omitempty" cbor:"5,keyasint,omitzero"`
}

// LastRank sorts after all other ranks. It is for records that have no deterministic position, such as those released
// by wall time.
const LastRank = math.MaxInt32

// Compare returns a negative number if t comes before u, a positive one if it comes after it, and otherwise 0.
func (t *Turn) Compare(u *Turn) int {
	switch {
	case t.Time != u.Time:
		return cmp.Compare(t.Time, u.Time)
	case t.Rank != u.Rank:
		return cmp.Compare(t.Rank, u.Rank)
	case t.Partition != u.Partition:
		return cmp.Compare(t.Partition, u.Partition)
	case t.Offset != u.Offset:
		return cmp.Compare(t.Offset, u.Offset)
	}
	return strings.Compare(t.Path, u.Path)
}

// AppendStep appends a number to a [Turn.Path]. The encoding preserves order, and small numbers take one byte.
func AppendStep(path []byte, n uint64) []byte {
	const short = 248
	if n < short {
		return append(path, byte(n))
	}
	length := (bits.Len64(n) + 7) / 8
	var number [8]byte
	binary.BigEndian.PutUint64(number[:], n)
	return append(append(path, byte(short-1+length)), number[8-length:]...)
}

// longestKeyInPath is how many bytes of a key go into a [Turn.Path]. Paths must be short, because they are stored in
// checkpoints.
const longestKeyInPath = 128

// AppendKey appends a timer's key and its task's partition to a [Turn.Path]. The encoding preserves key order, except
// that keys which differ only after 128 bytes are ordered by partition.
func AppendKey(path []byte, key string, partition int32) []byte {
	for _, b := range []byte(key[:min(len(key), longestKeyInPath)]) {
		path = append(path, b)
		if b == 0 {
			path = append(path, 0xff)
		}
	}
	end := byte(0)
	if len(key) > longestKeyInPath {
		end = 1
	}
	return AppendStep(append(path, 0, end), uint64(partition))
}

// AppendTurn appends t to a [Turn.Path]. t is a held record's original turn, so records that are released at the same
// time keep their order.
func AppendTurn(path []byte, t *Turn) []byte { return appendTurnAt(path, t.Time-NoTime, t) }

// appendTurnAt appends t as steps, with a time that isn't negative in place of its own.
func appendTurnAt(path []byte, time int64, t *Turn) []byte {
	for _, n := range [...]int64{time, int64(t.Rank), int64(t.Partition) - HandedOver, t.Offset} {
		path = AppendStep(path, uint64(n))
	}
	return append(path, t.Path...)
}
