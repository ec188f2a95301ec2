package plan

import (
	"encoding/binary"
	"fmt"
	"time"
)

// NoTime is the event time or watermark of something that has had no record yet. It is before all other times.
const NoTime = -1

// Stamp decides when a record has its turn in an ordered task, and whether it is late. Operators pass it on with the record.
// Package watermark explains the design.
type Stamp struct {
	Turn
	Origin Origin
	// Redriven is set for a dead letter that is processed again, and for its results. They must not be dropped for their age.
	Redriven bool
}

// Origin says by which time a record can be late.
type Origin uint8

// The origins.
const (
	// Read is a record of a source. It is late by the time of its turn, which is its partition time.
	Read Origin = iota
	// Created is a result of a window, a join of streams or a timer. The operators behind these wait for their results.
	Created
	// Exempt is never late, because its turn says nothing about its partition: it is a redriven dead letter, a partial
	// aggregate, or a record that was moved behind another one.
	Exempt
)

// Watermark is the promise of an input or operator that its next records have a [Stamp.Time] of at least Time.
type Watermark struct {
	Time int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// Busy is set while results can follow without more input: they wait for the clock, or for an earlier partition to
	// become idle. Such an input is never idle.
	Busy bool `cbor:"2,keyasint,omitzero"`
	// Expects is set while an input partition before it is likely to get records from Time on, although it has none now: its source
	// has declared its disorder, or the app that writes it is catching up. No proof of order replaces such a watermark. It is also Busy.
	Expects bool `cbor:"3,keyasint,omitzero"`
	// Due is the first time that makes an operator before it emit a result that it holds, or 0 if none holds any. That result has
	// its turn 1 ms earlier. Readers never pass it, even if all input is idle.
	Due int64 `cbor:"4,keyasint,omitzero" unit:"time"`
}

// EarlierDue returns the earlier of two values of [Watermark.Due].
func EarlierDue(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// Merge returns the watermark of the records behind both.
func (w Watermark) Merge(other Watermark) Watermark {
	return Watermark{min(w.Time, other.Time), w.Busy || other.Busy, w.Expects || other.Expects, EarlierDue(w.Due, other.Due)}
}

// HeaderTime is the key of the last header of watermark records, and of all other records in repartition topics, which carry a stamp or are
// partial aggregates. A watermark record has neither key nor value. The value of the header is a kind and three varints. A stamp
// continues with a varint for its rank, and with its path. If it is redriven, its kind has 8 added:
//
//	stamp     | its Origin, 0 to 2 | Time minus the timestamp of the record | partition | offset | rank | path |
//	watermark | 3                  | Time                                   | 0         | 0      |
//	partial   | 4                  | Time minus the timestamp of the record | records   | 0      |
const HeaderTime = "leat.time"

const (
	kindWatermark = byte(Exempt) + 1 + iota
	kindPartial
	kindRedriven = 8
)

// AppendStamp appends the value of the header for a record with this timestamp. It ends with the path, so the caller can append steps.
func AppendStamp(dst []byte, s *Stamp, timestamp int64) []byte {
	kind := byte(s.Origin)
	if s.Redriven {
		kind |= kindRedriven
	}
	dst = appendTimeHeader(dst, kind, s.Time-timestamp, int64(s.Partition), s.Offset)
	return append(binary.AppendVarint(dst, int64(s.Rank)), s.Path...)
}

// StampOf returns the stamp of a record in a repartition topic. A record without the header, which no task writes, counts as in order: its
// partition time is its own timestamp.
func StampOf(r *Record) Stamp {
	kind, n, rest, ok := parseTimeHeader(r)
	switch {
	case ok && kind == kindPartial:
		return Stamp{Turn: Turn{Time: r.Timestamp + n[0]}, Origin: Exempt}
	case !ok || kind&^kindRedriven > byte(Exempt):
		return Stamp{Turn: Turn{Time: r.Timestamp}}
	}
	rank, size := binary.Varint(rest)
	return Stamp{Turn{r.Timestamp + n[0], int32(rank), int32(n[1]), n[2], string(rest[max(0, size):])}, Origin(kind &^ kindRedriven), kind&kindRedriven != 0}
}

// AppendPartial appends the value of the header for a record whose value is the aggregate of a number of records. They were all
// in time, so the record is never late. time is the latest of their stamps, and timestamp that of the record.
func AppendPartial(dst []byte, records, time, timestamp int64) []byte {
	return appendTimeHeader(dst, kindPartial, time-timestamp, records, 0)
}

// PartialOf returns the number of records of which a record in a repartition topic is the aggregate, or 0 for other records.
func PartialOf(r *Record) int64 {
	if kind, n, _, ok := parseTimeHeader(r); ok && kind == kindPartial {
		return max(0, n[1])
	}
	return 0
}

// WatermarkHeaders returns the headers of a watermark record. That tells the reader of a repartition topic that all further records of
// the partition have stamps of at least this time, whichever task writes them.
func WatermarkHeaders(time int64) []Header {
	return []Header{{Key: HeaderTime, Value: appendTimeHeader(nil, kindWatermark, time, 0, 0)}}
}

// WatermarkRecordOf returns the time of a watermark record, and false for any other record of a repartition topic.
func WatermarkRecordOf(r *Record) (time int64, ok bool) {
	if r.Key != nil || r.Value != nil {
		return 0, false
	}
	kind, n, _, ok := parseTimeHeader(r)
	return n[0], ok && kind == kindWatermark
}

// HasTimeHeader reports whether the last header is [HeaderTime].
func HasTimeHeader(headers []Header) bool {
	return len(headers) > 0 && headers[len(headers)-1].Key == HeaderTime
}

// WithoutStamp returns the headers that a record had before it was written to a repartition topic.
func WithoutStamp(headers []Header) []Header {
	switch last := len(headers) - 1; {
	case !HasTimeHeader(headers):
		return headers
	case last > 0:
		return headers[:last:last]
	}
	return nil
}

func appendTimeHeader(dst []byte, kind byte, a, b, c int64) []byte {
	return binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(append(dst, kind), a), b), c)
}

func parseTimeHeader(r *Record) (kind byte, numbers [3]int64, rest []byte, ok bool) {
	if !HasTimeHeader(r.Headers) {
		return 0, numbers, nil, false
	}
	value := r.Headers[len(r.Headers)-1].Value
	if len(value) == 0 {
		return 0, numbers, nil, false
	}
	kind, value = value[0], value[1:]
	for i := range numbers {
		n, size := binary.Varint(value)
		if size <= 0 {
			return 0, numbers, nil, false
		}
		numbers[i], value = n, value[size:]
	}
	return kind, numbers, value, true
}

// LateError is the cause of [DropLate] in a window or a join of streams.
type LateError struct {
	// Timestamp is the event time of the record, and Stamp its stamp.
	Timestamp int64
	Stamp     Stamp
	// Missing is how much more grace would have kept the record.
	Missing time.Duration
}

// Error implements error.
func (e *LateError) Error() string {
	record := fmt.Sprintf("the record at offset %d of source partition %d", e.Stamp.Offset, e.Stamp.Partition)
	if e.Stamp.Partition == HandedOver {
		record = "a record from a partition in the input of another app"
	}
	return fmt.Sprintf("%s has the event time %s, but that partition had reached %s: %v more grace would have kept it",
		record, TimeText(e.Timestamp), TimeText(e.Stamp.Time), e.Missing)
}

// TimeText returns a time in milliseconds since the Unix epoch as text for a message.
func TimeText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
