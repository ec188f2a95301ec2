package plan

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/plan/varint"
)

// Handover carries event time from the app that writes a topic to the apps that read it. The writer's tasks fill each
// partition at different speeds, so record timestamps alone say little about the writer's progress. Package watermark
// explains the design.
//
// Time and Watermark are event times, not turns. For example, an hourly window's results carry the time from which
// windows are still open.
type Handover struct {
	// Time replaces the record's partition time in the reader.
	Time int64
	// Watermark is a lower bound for the Time of all later records in the partition, or NoTime.
	Watermark int64
	// FirmLag is how far the firm watermark is behind Watermark. It is 0 unless Watermark has skipped an idle partition, whose
	// records can then break its bound.
	FirmLag int64
	// Exempt is set if the record is never late, see [Origin].
	Exempt bool
	// Quiet is set if the writer had caught up and had little traffic. Readers then wait for it no longer than for an
	// ordinary producer.
	Quiet bool
	// Early is set if the writer held the record back, so that Time is before the record's timestamp. A reader may then
	// order the record by its timestamp instead; see [Source.Meets]. InSequence forbids that, because records with this
	// key must keep their order.
	Early, InSequence bool
	// Order breaks ties between records with the same Time. It encodes the rest of the record's turn in the writer.
	Order []byte
}

// HeaderHandover is the key of the last header of a record in an output topic. Its value is
//
//	| flags (1) | check (2) | Time minus the timestamp (varint) | Time minus Watermark (varint, if there is one) | Order |
//
// The check is the timestamp modulo a prime. It detects that the header was copied to a record with a different
// timestamp, or that the broker replaced the timestamp.
const HeaderHandover = "leat.turn"

// HeaderFirmLag directly precedes [HeaderHandover] if [Handover.FirmLag] isn't 0. Its value is a varint. It is a header of its own,
// because Leat 0.3 ignores a handover with an unknown flag.
const HeaderFirmLag = "leat.firm"

const (
	hasWatermark = 1 << iota
	isExempt
	isQuiet
	isEarly
	isInSequence
	knownFlags = 1<<iota - 1
)

// longestOrder limits the length of [Handover.Order], which grows with each app that a record passes through.
const longestOrder = 512

// HandedOver is a special [Turn.Partition] for records from another Leat app. [Turn.Path] then holds the record's
// position in that app's input.
const HandedOver = -1

func checkOf(timestamp int64) uint16 { return uint16(timestamp % 65521) }

// Append appends the [HeaderHandover] value for a record with this timestamp.
func (h *Handover) Append(dst []byte, timestamp int64) []byte {
	var flags byte
	for bit, set := range [...]bool{h.Watermark != NoTime, h.Exempt, h.Quiet, h.Early, h.InSequence} {
		if set {
			flags |= 1 << bit
		}
	}
	dst = append(dst, flags)
	dst = binary.BigEndian.AppendUint16(dst, checkOf(timestamp))
	dst = binary.AppendVarint(dst, h.Time-timestamp)
	if h.Watermark != NoTime {
		dst = binary.AppendVarint(dst, h.Time-h.Watermark)
	}
	return append(dst, h.Order[:min(len(h.Order), longestOrder)]...)
}

// AppendHeaders appends the headers for a record with this timestamp. Their values use buffer, which it returns for reuse.
func (h *Handover) AppendHeaders(headers []Header, buffer []byte, timestamp int64) ([]Header, []byte) {
	buffer = h.Append(buffer[:0], timestamp)
	size := len(buffer)
	if h.FirmLag != 0 {
		buffer = binary.AppendVarint(buffer, h.FirmLag)
		headers = append(headers, Header{Key: HeaderFirmLag, Value: buffer[size:]})
	}
	return append(headers, Header{Key: HeaderHandover, Value: buffer[:size:size]}), buffer
}

// AppendOrder appends the [Handover.Order] for a record with turn t and event time at. The encoding preserves order.
func AppendOrder(dst []byte, t *Turn, at int64) []byte {
	return appendTurnAt(dst, max(0, t.Time-at), t)
}

// HasHandover reports whether the last header is [HeaderHandover].
func HasHandover(headers []Header) bool { return endsWith(headers, HeaderHandover) }

// WithoutHandover returns the headers without a trailing [HeaderHandover] and its [HeaderFirmLag].
func WithoutHandover(headers []Header) []Header {
	if !HasHandover(headers) {
		return headers
	}
	return withoutLast(withoutLast(headers, HeaderHandover), HeaderFirmLag)
}

// HandoverOf returns a record's handover. ok is false if the header is missing, malformed or copied from a record with
// a different timestamp. Any producer can write such a header, so none of these cases is an error.
func HandoverOf(r *Record) (h Handover, ok bool) {
	if !HasHandover(r.Headers) {
		return h, false
	}
	value := r.Headers[len(r.Headers)-1].Value
	if len(value) < 3 || value[0] > knownFlags || binary.BigEndian.Uint16(value[1:]) != checkOf(r.Timestamp) {
		return h, false
	}
	flags := value[0]
	in := varint.Reader{Rest: value[3:]}
	h = Handover{
		Time:       r.Timestamp + in.Int(),
		Watermark:  NoTime,
		Exempt:     flags&isExempt != 0,
		Quiet:      flags&isQuiet != 0,
		Early:      flags&isEarly != 0,
		InSequence: flags&isInSequence != 0,
	}
	if flags&hasWatermark != 0 {
		h.Watermark = h.Time - in.Int()
	}
	h.Order = in.Rest

	const latest = 1 << 48 // after the year 9999
	if others := r.Headers[:len(r.Headers)-1]; endsWith(others, HeaderFirmLag) {
		lag := varint.Reader{Rest: others[len(others)-1].Value}
		h.FirmLag = min(max(0, lag.Int()), latest)
	}
	timesInRange := min(h.Time, h.Watermark) >= NoTime && max(h.Time, h.Watermark) < latest
	return h, !in.Failed && timesInRange && len(h.Order) <= longestOrder
}

// Sorts reports whether r needs sorting, because its turn may precede the turns of earlier records in its partition.
func (s *Source) Sorts(r *Record) bool {
	if s.DisorderMS > 0 {
		return true
	}
	return s.TakesOver && s.Timed && HasHandover(r.Headers)
}

// HandoverContext is a [Context] whose task hands time over to other apps.
type HandoverContext interface {
	// Promise returns the handover for the next record of a sink with [Sink.HandsOver]. Only Watermark, FirmLag and Quiet are set.
	Promise(sink int) Handover
}
