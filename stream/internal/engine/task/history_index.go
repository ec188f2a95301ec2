package task

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// versionIndex keeps the versions of a [history] in a store, sorted by key, event time and position:
//
//	key     | statekey.VersionKey | partition (4) | offset (8) | number within the record (4) |
//	value   | flags (1) | waitsUntil (varint) | Timestamp minus Time (varint) | row (n), unless it is removed |
//
// Adding a record again changes nothing. The store never outlives its process, so the layout can change freely.
type versionIndex struct {
	store state.Engine
	// greatestTime is the greatest time of any version, or plan.NoTime.
	greatestTime int64
	// reached has the greatest time in each partition.
	reached map[int32]int64
	// waitingFrom and waitingUntil enclose the times at which any backdated version waits.
	waitingFrom, waitingUntil int64

	pending state.Batch
	// low, high and row are scratch buffers.
	low, high, row []byte
}

// indexedVersion is a version with the position of its record.
type indexedVersion struct {
	plan.Version
	partition int32
	offset    int64
	// waitsUntil is 0 unless the version is backdated. It is then the latest time before it in its partition.
	waitsUntil int64
	// isLoadedFirst is set if the table gets the version before all other input.
	isLoadedFirst bool
}

// The flags of a stored version.
const (
	removedFlag byte = 1 << iota
	loadedFirstFlag
)

func (v *indexedVersion) appendValue(dst []byte) []byte {
	var flags byte
	if v.Removed {
		flags |= removedFlag
	}
	if v.isLoadedFirst {
		flags |= loadedFirstFlag
	}
	dst = binary.AppendVarint(append(dst, flags), v.waitsUntil)
	dst = binary.AppendVarint(dst, v.Timestamp-v.Time)
	return append(dst, v.Value...)
}

// decode returns false if a stored version is truncated. v.Value will point into value.
func (v *indexedVersion) decode(key, value []byte) bool {
	if len(key) < versionSuffix || len(value) == 0 {
		return false
	}
	suffix := key[len(key)-versionSuffix:]
	v.Time = int64(binary.BigEndian.Uint64(suffix))
	v.partition = int32(binary.BigEndian.Uint32(suffix[8:]))
	v.offset = int64(binary.BigEndian.Uint64(suffix[12:]))
	v.Removed = value[0]&removedFlag != 0
	v.isLoadedFirst = value[0]&loadedFirstFlag != 0
	v.Value = value[1:]
	for _, field := range []*int64{&v.waitsUntil, &v.Timestamp} {
		number, size := binary.Varint(v.Value)
		if size <= 0 {
			return false
		}
		*field = number
		v.Value = v.Value[size:]
	}
	v.Timestamp += v.Time
	return true
}

// versionSuffix is the length of the time and the position at the end of a key.
const versionSuffix = 8 + 4 + 8 + 4

// open sets the store, unless the index already has it.
func (x *versionIndex) open(store state.Engine) {
	if x.store == nil {
		x.store = store
		x.greatestTime = plan.NoTime
		x.waitingFrom = math.MaxInt64
		x.reached = map[int32]int64{}
	}
}

// add adds the nth version from a record, which find can see after the next flush.
func (x *versionIndex) add(key []byte, v indexedVersion, nth uint32) {
	x.low = statekey.VersionKey(x.low[:0], key, v.Time)
	x.low = binary.BigEndian.AppendUint32(x.low, uint32(v.partition))
	x.low = binary.BigEndian.AppendUint64(x.low, uint64(v.offset))
	x.low = binary.BigEndian.AppendUint32(x.low, nth)
	x.row = v.appendValue(x.row[:0])
	x.pending.Put(x.low, x.row)
	if v.waitsUntil > 0 {
		x.waitingFrom = min(x.waitingFrom, v.Time)
		x.waitingUntil = max(x.waitingUntil, v.waitsUntil)
	}
	x.greatestTime = max(x.greatestTime, v.Time)
	x.reached[v.partition] = max(x.reached[v.partition], v.Time)
}

func (x *versionIndex) flush() error {
	err := x.store.Apply(&x.pending)
	x.pending = state.Batch{} // a history is idle most of the time, so it keeps no buffer
	return err
}

// mayBeWaitingAt reports whether any backdated version may be valid at a time, but come after it in the table's order.
func (x *versionIndex) mayBeWaitingAt(time int64) bool {
	return x.waitingFrom <= time && time < x.waitingUntil
}

// lastUpTo returns a key's last visible version up to a time.
func (x *versionIndex) lastUpTo(key []byte, time int64, isVisible func(*indexedVersion) bool) (indexedVersion, bool, error) {
	return x.scan(key, 0, time+1, true, isVisible)
}

// find returns a key's last visible version up to a time, or else its first visible row. If there is neither, it returns a
// removal and false. The version's value is valid until the next call.
func (x *versionIndex) find(key []byte, time int64, isVisible func(*indexedVersion) bool) (indexedVersion, bool, error) {
	v, found, err := x.lastUpTo(key, time, isVisible)
	if found || err != nil {
		return v, found, err
	}
	return x.scan(key, time+1, math.MaxInt64, false, func(v *indexedVersion) bool { return !v.Removed && isVisible(v) })
}

// scan returns the first version in [from, until) that suits.
func (x *versionIndex) scan(key []byte, from, until int64, reverse bool, suits func(*indexedVersion) bool) (v indexedVersion, found bool, err error) {
	x.low = statekey.VersionKey(x.low[:0], key, from)
	x.high = statekey.VersionKey(x.high[:0], key, until)
	isDamaged := false
	err = x.store.Scan(x.low, x.high, reverse, func(stored, row []byte) bool {
		isDamaged = !v.decode(stored, row)
		if isDamaged {
			return false
		}
		found = suits(&v)
		if found {
			x.row = append(x.row[:0], v.Value...)
			v.Value = x.row
		}
		return !found
	})
	if isDamaged {
		err = fmt.Errorf("%w: a version in a table's history is truncated", state.ErrDamaged)
	}
	if !found {
		v = indexedVersion{Version: plan.Version{Removed: true}}
	}
	return v, found, err
}
