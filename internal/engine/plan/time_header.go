package plan

import "encoding/binary"

// HeaderTime is the last header of every record in a repartition topic. It holds a stamp, or marks the record as a
// watermark or a partial aggregate. A watermark record has neither key nor value. The value of the header is a kind and
// three varints. A stamp continues with a varint for its rank, and with its path. For a redriven record, 8 is added to
// the kind:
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

// AppendStamp appends the [HeaderTime] value for a record with this timestamp. The path comes last, so the caller can
// append more steps.
func AppendStamp(dst []byte, s *Stamp, timestamp int64) []byte {
	kind := byte(s.Origin)
	if s.Redriven {
		kind |= kindRedriven
	}
	dst = appendTimeHeader(dst, kind, s.Time-timestamp, int64(s.Partition), s.Offset)
	return append(binary.AppendVarint(dst, int64(s.Rank)), s.Path...)
}

// StampOf returns the stamp of a record in a repartition topic. Tasks always write the header. If another producer's
// record lacks it, the record's timestamp serves as its partition time.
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

// AppendPartial appends the [HeaderTime] value for a partial aggregate of several records. None of them was late, so
// the aggregate is never late either. time is their latest stamp time, and timestamp is the aggregate's own timestamp.
func AppendPartial(dst []byte, records, time, timestamp int64) []byte {
	return appendTimeHeader(dst, kindPartial, time-timestamp, records, 0)
}

// PartialOf returns how many records a partial aggregate covers, or 0 if r isn't a partial aggregate.
func PartialOf(r *Record) int64 {
	if kind, n, _, ok := parseTimeHeader(r); ok && kind == kindPartial {
		return max(0, n[1])
	}
	return 0
}

// WatermarkHeaders returns the headers for a watermark record. The record promises that all later records in its
// partition have a stamp time of at least time, whichever task writes them.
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
