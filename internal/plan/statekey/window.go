package statekey

import (
	"encoding/binary"

	"github.com/leatlog/leat/state"
)

// This file defines the key layouts of window and session stores. Versioned stores are in version.go, and key-value
// stores use the record key unchanged. Times are Unix milliseconds, as eight big-endian bytes. A session's end is the
// time of its last record.
//
//	window store      | start (8) | key (n) |             WindowKey
//	its changelog     | key (n) | start (8) |             ChangelogKey
//	session store     | end (8) | start (8) | key (n) |   SessionKey
//	its changelog     | key (n) | end (8) | start (8) |   ChangelogKey
//
// Store keys begin with the time, so that a single DeleteBefore removes all expired rows. Changelog keys begin with
// the record key, for compatibility with Kafka Streams' serdes and tools. Times before the epoch are clamped to 0, so
// byte order equals time order.

// WindowStartSize is the length of a window's start in a key.
const WindowStartSize = 8

// SessionSpanSize is the length of a session's end and start in a key.
const SessionSpanSize = 16

// WindowKey appends a window's store key to dst.
func WindowKey(dst []byte, start int64, key []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(start))
	return append(dst, key...)
}

// SplitWindowKey splits a store key into the window's start and the key, which
// aliases windowKey. ok is false when windowKey is too short to hold a start.
func SplitWindowKey(windowKey []byte) (start int64, key []byte, ok bool) {
	if len(windowKey) < WindowStartSize {
		return 0, nil, false
	}
	return int64(binary.BigEndian.Uint64(windowKey)), windowKey[WindowStartSize:], true
}

// SessionKey appends a session's store key to dst.
func SessionKey(dst []byte, start, end int64, key []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(end))
	dst = binary.BigEndian.AppendUint64(dst, uint64(start))
	return append(dst, key...)
}

// SplitSessionKey splits a store key into the session's span and the key, which
// aliases sessionKey. ok is false when sessionKey is too short to hold a span.
func SplitSessionKey(sessionKey []byte) (start, end int64, key []byte, ok bool) {
	if len(sessionKey) < SessionSpanSize {
		return 0, 0, nil, false
	}
	end = int64(binary.BigEndian.Uint64(sessionKey))
	start = int64(binary.BigEndian.Uint64(sessionKey[8:]))
	return start, end, sessionKey[SessionSpanSize:], true
}

// ClockRow is the row in which an operator keeps its event time. EventClock in package stores explains it. It is encoded as
// three big-endian numbers of eight bytes, in the order of the fields.
type ClockRow struct {
	// Actual is the event time, and Closed is the time up to which windows are closed.
	Actual, Closed int64
	// Cutoff is the time before which rows have expired. The store deletes rows in steps, so it may still have some earlier ones.
	Cutoff int64
}

const clockRowSize = 3 * TimestampSize

// Encode returns the row's value.
func (r ClockRow) Encode() []byte {
	value := make([]byte, 0, clockRowSize)
	for _, number := range [...]int64{r.Actual, r.Closed, r.Cutoff} {
		value = binary.BigEndian.AppendUint64(value, uint64(number))
	}
	return value
}

// DecodeClockRow is the inverse of [ClockRow.Encode]. ok is false if value has another size, as an operator's other metadata
// rows do.
func DecodeClockRow(value []byte) (_ ClockRow, ok bool) {
	if len(value) != clockRowSize {
		return ClockRow{}, false
	}
	number := func(n int) int64 { return int64(binary.BigEndian.Uint64(value[n*TimestampSize:])) }
	return ClockRow{Actual: number(0), Closed: number(1), Cutoff: number(2)}, true
}

// ChangelogKey converts a store key to a changelog key, and appends it to dst. For window and session stores, it
// moves the time to the end. Other keys are unchanged. If storeKey is too short, ok is false and dst is unchanged.
func ChangelogKey(dst []byte, kind state.Kind, storeKey []byte) (changelogKey []byte, ok bool) {
	size := timeSize(kind)
	if len(storeKey) < size {
		return dst, false
	}
	dst = append(dst, storeKey[size:]...)
	return append(dst, storeKey[:size]...), true
}

// StoreKey is the inverse of ChangelogKey.
func StoreKey(dst []byte, kind state.Kind, changelogKey []byte) (storeKey []byte, ok bool) {
	split := len(changelogKey) - timeSize(kind)
	if split < 0 {
		return dst, false
	}
	dst = append(dst, changelogKey[split:]...)
	return append(dst, changelogKey[:split]...), true
}

// timeSize returns the length of the time prefix in the keys of this kind of store.
func timeSize(kind state.Kind) int {
	switch kind {
	case state.Window:
		return WindowStartSize
	case state.Session:
		return SessionSpanSize
	}
	return 0
}
