package statekey

import (
	"encoding/binary"
	"math"

	"github.com/leatlog/leat/state"
)

// Versioned stores and their changelogs use this key layout:
//
//	| key, with 00 FF for each 00 (n) | 00 | time (8) |
//
// time is when the version becomes valid, in Unix milliseconds, and is never negative. A version is valid until the
// key's next version. Rows sort by key and then by time. Each version has its own changelog key, so compaction keeps
// it until it is deleted. The only row with a different layout is the operator's clock, see VersionClockKey.

const (
	versionEnd     = 0x00
	versionEscape  = 0xff // follows each zero byte in the key; no time starts with this byte
	versionTimeLen = 8
)

// VersionKey appends to dst the store key for the version of key that becomes valid at time.
func VersionKey(dst []byte, key []byte, time int64) []byte {
	for _, b := range key {
		dst = append(dst, b)
		if b == 0 {
			dst = append(dst, versionEscape)
		}
	}
	dst = append(dst, versionEnd)
	return binary.BigEndian.AppendUint64(dst, uint64(time))
}

// SplitVersionKey is the inverse of VersionKey. It appends the record key to dst. If versionKey is malformed, ok is
// false and dst is unchanged.
func SplitVersionKey(dst []byte, versionKey []byte) (key []byte, time int64, ok bool) {
	split := len(versionKey) - versionTimeLen - 1
	if split < 0 || versionKey[split] != versionEnd {
		return dst, 0, false
	}
	key = dst
	for i := 0; i < split; i++ {
		b := versionKey[i]
		key = append(key, b)
		if b != 0 {
			continue
		}
		i++
		if i == split || versionKey[i] != versionEscape {
			return dst, 0, false
		}
	}
	time = int64(binary.BigEndian.Uint64(versionKey[split+1:]))
	if time < 0 {
		return dst, 0, false
	}
	return key, time, true
}

// VersionPrefix strips the time from versionKey, leaving the prefix shared by all versions of its key. ok is false if
// versionKey is too short.
func VersionPrefix(versionKey []byte) (prefix []byte, ok bool) {
	split := len(versionKey) - versionTimeLen
	if split < 1 {
		return nil, false
	}
	return versionKey[:split:split], true
}

// VersionClockKey returns the key under which a versioned store's operator records its event time. It sorts before
// all version keys.
func VersionClockKey() []byte { return []byte{versionEnd} }

// VersionAsOf finds the version of key that is valid at time, and calls fn with its start time and value. The value
// is valid only during the call. If there is no such version, found is false and fn isn't called.
func VersionAsOf(r state.Reader, key []byte, time int64, fn func(from int64, value []byte)) (found bool, err error) {
	if time < 0 {
		return false, nil
	}
	from, to := VersionKey(nil, key, 0), append(VersionKey(nil, key, time), 0)
	err = r.Scan(from, to, true, func(row, value []byte) bool {
		found = true
		fn(int64(binary.BigEndian.Uint64(row[len(row)-versionTimeLen:])), value)
		return false
	})
	return found, err
}

// VersionAfter returns the start time of key's first version after time. found is false if there is none.
func VersionAfter(r state.Reader, key []byte, time int64) (next int64, found bool, err error) {
	from, to := append(VersionKey(nil, key, max(0, time)), 0), append(VersionKey(nil, key, math.MaxInt64), 0)
	if time < 0 {
		from = from[:len(from)-1]
	}
	err = r.Scan(from, to, false, func(row, _ []byte) bool {
		next = int64(binary.BigEndian.Uint64(row[len(row)-versionTimeLen:]))
		found = true
		return false
	})
	return next, found, err
}
