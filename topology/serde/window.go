package serde

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// Window is a span of event time, in milliseconds since the Unix epoch. Start is inclusive. End is exclusive for
// tumbling, hopping and calendar windows. It is inclusive for sliding windows and for sessions, where it is the time
// of the last record.
type Window struct{ Start, End int64 }

// StartTime returns Start as a time in UTC.
func (w Window) StartTime() time.Time { return time.UnixMilli(w.Start).UTC() }

// EndTime returns End as a time in UTC.
func (w Window) EndTime() time.Time { return time.UnixMilli(w.End).UTC() }

// String returns "start/end" in RFC 3339 with milliseconds.
func (w Window) String() string {
	const layout = "2006-01-02T15:04:05.000Z"
	return w.StartTime().Format(layout) + "/" + w.EndTime().Format(layout)
}

// WindowedKey pairs a key with a window. It is the key type of a windowed aggregation's results.
type WindowedKey[K any] struct {
	Key K
	Window
}

// String returns "key@start/end".
func (k WindowedKey[K]) String() string { return fmt.Sprintf("%v@%v", k.Key, k.Window) }

// Windowed returns a serde for the keys of tumbling, hopping or sliding windows. As in Kafka Streams, the encoding is
// the key followed by the window's start. The end isn't encoded, so size must equal the window size. Windows must not
// start before 1970.
//
// All keys in a topic must have the same window size, so a deploy that changes size needs a new topic. To allow several
// sizes in one topic, use [Calendar].
func Windowed[K any](inner Serde[K], size time.Duration) Serde[WindowedKey[K]] {
	return windowedSerde[K]{inner: inner, size: size.Milliseconds()}
}

type windowedSerde[K any] struct {
	inner Serde[K]
	size  int64
}

func (s windowedSerde[K]) Name() string {
	return fmt.Sprintf("windowed(%s,%v)", s.inner.Name(), time.Duration(s.size)*time.Millisecond)
}

// WindowSize returns the window size that the serde was created for. Topology.Build checks it against the actual
// windows.
func (s windowedSerde[K]) WindowSize() (size time.Duration, fixed bool) {
	return time.Duration(s.size) * time.Millisecond, true
}

func (s namedSerde[T]) WindowSize() (size time.Duration, fixed bool) {
	if inner, ok := s.Serde.(interface{ WindowSize() (time.Duration, bool) }); ok {
		return inner.WindowSize()
	}
	return 0, false
}

func (s windowedSerde[K]) Append(dst []byte, v WindowedKey[K]) ([]byte, error) {
	if v.Start < 0 || v.End-v.Start != s.size {
		return dst, fmt.Errorf("serde: %s: window [%d, %d) starts before 0 or does not last %d ms: give Windowed the size of the windows",
			s.Name(), v.Start, v.End, s.size)
	}
	dst, err := s.inner.Append(dst, v.Key)
	if err != nil {
		return dst, err
	}
	return binary.BigEndian.AppendUint64(dst, uint64(v.Start)), nil
}

func (s windowedSerde[K]) Decode(src []byte) (v WindowedKey[K], err error) {
	key, bounds, err := splitBounds(s.Name, src, 8)
	if err != nil {
		return v, err
	}
	start := int64(binary.BigEndian.Uint64(bounds))
	if start < 0 || start > math.MaxInt64-s.size {
		return v, fmt.Errorf("%w: %s: the window start %d is out of range", ErrFormat, s.Name(), start)
	}
	v.Window = Window{Start: start, End: start + s.size}
	v.Key, err = s.inner.Decode(key)
	return v, err
}

// splitBounds splits the encoding of a windowed key into the key and the bounds of the window. It calls name only for
// an error, because building a name allocates.
func splitBounds(name func() string, src []byte, size int) (key, bounds []byte, err error) {
	split := len(src) - size
	if split < 0 {
		return nil, nil, fmt.Errorf("%w: %s: got %d bytes, want at least %d", ErrFormat, name(), len(src), size)
	}
	return src[:split:split], src[split:], nil
}

// Session returns a serde for the keys of session windows. As in Kafka Streams, the encoding is the key followed by
// the session's end and start.
func Session[K any](inner Serde[K]) Serde[WindowedKey[K]] { return sessionSerde[K]{inner} }

// Calendar returns a serde for the keys of calendar windows: days, weeks or months. These vary in length, so it
// encodes both bounds, like [Session]. It also suits other windows whose size you may change later.
func Calendar[K any](inner Serde[K]) Serde[WindowedKey[K]] { return Session(inner) }

type sessionSerde[K any] struct{ inner Serde[K] }

func (s sessionSerde[K]) Name() string { return "session(" + s.inner.Name() + ")" }

func (s sessionSerde[K]) Append(dst []byte, v WindowedKey[K]) ([]byte, error) {
	if v.Start < 0 || v.End < v.Start {
		return dst, fmt.Errorf("serde: %s: session [%d, %d] starts before 0 or ends before its start", s.Name(), v.Start, v.End)
	}
	dst, err := s.inner.Append(dst, v.Key)
	if err != nil {
		return dst, err
	}
	dst = binary.BigEndian.AppendUint64(dst, uint64(v.End))
	return binary.BigEndian.AppendUint64(dst, uint64(v.Start)), nil
}

func (s sessionSerde[K]) Decode(src []byte) (v WindowedKey[K], err error) {
	key, bounds, err := splitBounds(s.Name, src, 16)
	if err != nil {
		return v, err
	}
	v.End = int64(binary.BigEndian.Uint64(bounds))
	v.Start = int64(binary.BigEndian.Uint64(bounds[8:]))
	if v.Start < 0 || v.End < v.Start {
		return v, fmt.Errorf("%w: %s: invalid session from %d to %d", ErrFormat, s.Name(), v.Start, v.End)
	}
	v.Key, err = s.inner.Decode(key)
	return v, err
}
