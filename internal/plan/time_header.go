package plan

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/plan/varint"
)

// HeaderTime is the last header of every record in a repartition topic. It holds a stamp, or marks the record as a
// watermark or a partial aggregate. A watermark record has neither key nor value. The value of the header is a kind and
// three varints. A stamp continues with a varint for its rank, and with its path. For a redriven record, 8 is added to
// the kind. If [Stamp.RebuiltIn] is [FirstGeneration], 16 is added. If it is later, 32 is added, and it precedes the rank.
// If 64 is added, the [Stamp.Letter] comes directly before the rank:
//
//	stamp     | its Origin, 0 to 2 | Time minus the timestamp of the record | partition | offset | rank | path |
//	watermark | 3                  | Time                                   | firm lag  | 0      |
//	partial   | 4                  | Time minus the timestamp of the record | records   | 0      |
const HeaderTime = "leat.time"

const (
	kindWatermark = byte(Exempt) + 1 + iota
	kindPartial
	kindRedriven     = 8
	kindRebuiltFirst = 16
	kindRebuiltLater = 32
	kindLetter       = 64
)

// AppendStamp appends the [HeaderTime] value for a record with this timestamp. The path comes last, so the caller can
// append more steps.
func AppendStamp(dst []byte, s *Stamp, timestamp int64) []byte {
	kind := byte(s.Origin)
	if s.Redriven {
		kind |= kindRedriven
	}
	if s.RebuiltIn == FirstGeneration {
		kind |= kindRebuiltFirst
	} else if s.RebuiltIn > FirstGeneration {
		kind |= kindRebuiltLater
	}
	if s.Letter != nil {
		kind |= kindLetter
	}
	dst = appendTimeHeader(dst, kind, s.Time-timestamp, int64(s.Partition), s.Offset)
	if kind&kindRebuiltLater != 0 {
		dst = binary.AppendVarint(dst, s.RebuiltIn)
	}
	if s.Letter != nil {
		dst = s.Letter.appendTo(dst)
	}
	return append(binary.AppendVarint(dst, int64(s.Rank)), s.Path...)
}

// StampOf returns the stamp of a record in a repartition topic. Tasks always write the header. If another producer's
// record lacks it, the record's timestamp serves as its partition time.
func StampOf(r *Record) Stamp {
	h, ok := parseTimeHeader(r)
	if ok && h.kind == kindPartial {
		return Stamp{Turn: Turn{Time: r.Timestamp + h.time}, Origin: Exempt}
	}
	origin := Origin(h.kind &^ (kindRedriven | kindRebuiltFirst | kindRebuiltLater | kindLetter))
	if !ok || origin > Exempt {
		return Stamp{Turn: Turn{Time: r.Timestamp}}
	}
	in := varint.Reader{Rest: h.rest}
	var letter *Letter
	if h.kind&kindLetter != 0 {
		letter = readLetter(&in)
	}
	rank := in.Int()
	turn := Turn{
		Time:      r.Timestamp + h.time,
		Rank:      int32(rank),
		Partition: int32(h.partitionOrCount),
		Offset:    h.offset,
		Path:      string(in.Rest),
	}
	return Stamp{Turn: turn, Origin: origin, Redriven: h.kind&kindRedriven != 0, RebuiltIn: h.rebuiltIn, Letter: letter}
}

// AppendPartial appends the [HeaderTime] value for a partial aggregate of several records. None of them was late, so
// the aggregate is never late either. time is their latest stamp time, and timestamp is the aggregate's own timestamp.
func AppendPartial(dst []byte, records, time, timestamp int64) []byte {
	return appendTimeHeader(dst, kindPartial, time-timestamp, records, 0)
}

// PartialOf returns how many records a partial aggregate covers, or 0 if r isn't a partial aggregate.
func PartialOf(r *Record) int64 {
	if value := timeHeaderOf(r); len(value) == 0 || value[0] != kindPartial { // most records aren't worth parsing
		return 0
	}
	if h, ok := parseTimeHeader(r); ok {
		return max(0, h.partitionOrCount)
	}
	return 0
}

// WatermarkHeaders returns the headers for a watermark record. The record promises that all later records in its
// partition have a stamp time of at least time, whichever task writes them. firm is the firm watermark.
func WatermarkHeaders(time, firm int64) []Header {
	return []Header{{Key: HeaderTime, Value: appendTimeHeader(nil, kindWatermark, time, time-firm, 0)}}
}

// FirmOf returns the firm watermark in a watermark record.
func FirmOf(watermark *Record) int64 {
	h, _ := parseTimeHeader(watermark)
	return h.time - h.partitionOrCount
}

// GapHeaders returns the headers for a gap record, which is a watermark record that promises nothing. It says that the
// writer lacks input records with event times up to until.
func GapHeaders(until int64) []Header {
	return []Header{{Key: HeaderTime, Value: appendTimeHeader(nil, kindWatermark, NoTime, 0, until)}}
}

// GapOf returns the time in a gap record, and false for any other watermark record.
func GapOf(watermark *Record) (until int64, ok bool) {
	h, _ := parseTimeHeader(watermark)
	return h.offset, h.time == NoTime
}

// WatermarkRecordOf returns the time of a watermark record, and false for any other record of a repartition topic.
func WatermarkRecordOf(r *Record) (time int64, ok bool) {
	if r.Key != nil || r.Value != nil {
		return 0, false
	}
	h, ok := parseTimeHeader(r)
	return h.time, ok && h.kind == kindWatermark
}

// endsWith reports whether the last header has the given key.
func endsWith(headers []Header, key string) bool {
	return len(headers) > 0 && headers[len(headers)-1].Key == key
}

// WithoutStamp returns the headers that a record had before it was written to a repartition topic.
func WithoutStamp(headers []Header) []Header { return withoutLast(headers, HeaderTime) }

// withoutLast drops the last header if it has the given key. Appending to the result won't overwrite the dropped header.
func withoutLast(headers []Header, key string) []Header {
	if !endsWith(headers, key) {
		return headers
	}
	last := len(headers) - 1
	if last == 0 {
		return nil
	}
	return headers[:last:last]
}

// timeHeader is a decoded [HeaderTime] value. The table there gives each field's meaning by kind.
type timeHeader struct {
	kind             byte
	time             int64
	partitionOrCount int64
	offset           int64
	rebuiltIn        int64
	rest             []byte // a stamp's rank and path
}

func appendTimeHeader(dst []byte, kind byte, time, partitionOrCount, offset int64) []byte {
	return varint.Append(append(dst, kind), time, partitionOrCount, offset)
}

// timeHeaderOf returns the value of a record's [HeaderTime], or nil.
func timeHeaderOf(r *Record) []byte {
	if !endsWith(r.Headers, HeaderTime) {
		return nil
	}
	return r.Headers[len(r.Headers)-1].Value
}

func parseTimeHeader(r *Record) (h timeHeader, ok bool) {
	value := timeHeaderOf(r)
	if len(value) == 0 {
		return h, false
	}
	in := varint.Reader{Rest: value[1:]}
	h.kind = value[0]
	h.time = in.Int()
	h.partitionOrCount = in.Int()
	h.offset = in.Int()
	if h.kind&kindRebuiltLater != 0 {
		h.rebuiltIn = in.Int()
	} else if h.kind&kindRebuiltFirst != 0 {
		h.rebuiltIn = FirstGeneration
	}
	h.rest = in.Rest
	if in.Failed {
		return timeHeader{}, false
	}
	return h, true
}
