package watermark

import "github.com/leatlog/leat/internal/plan"

// PartitionTime is the greatest event time seen in an input partition. It ignores implausible times, because one
// record from the year 2099 would make all others late. The check doesn't use the wall clock, so a replay reaches the
// same decisions.
type PartitionTime struct {
	// Time never goes back.
	Time int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// Jump is the last record's event time if it was so far ahead that it needs confirmation. Otherwise it is plan.NoTime.
	Jump int64 `cbor:"2,keyasint,omitzero" unit:"time"`
}

// NoRecords is the time of a partition before its first record.
var NoRecords = PartitionTime{plan.NoTime, plan.NoTime}

// Doubt is the reason why an event time didn't advance the partition time.
type Doubt uint8

// The possible values of Doubt.
const (
	// NoDoubt means that the event time is plausible.
	NoDoubt Doubt = iota
	// AheadOfRecord means that the event time is too far ahead of the record's Kafka timestamp.
	AheadOfRecord
	// Unconfirmed means that the event time is too far ahead of the partition time. It will count only if the next record
	// is about as far ahead.
	Unconfirmed
)

// After returns the time after a record. eventTime is plan.NoTime for a record that does not move time, and written is its
// Kafka timestamp. The first record of a partition never counts as a jump, because there is nothing to compare it with.
func (p PartitionTime) After(eventTime, written int64, g plan.Guards) (PartitionTime, Doubt) {
	switch {
	case eventTime == plan.NoTime:
		return p, NoDoubt
	case g.IsAhead(eventTime, written):
		return p, AheadOfRecord
	case !p.isJump(eventTime, g):
		return PartitionTime{max(p.Time, eventTime), plan.NoTime}, NoDoubt
	case p.Jump != plan.NoTime && p.Jump-eventTime <= g.JumpMS: // this record confirms the jump, and may be another jump itself
		return PartitionTime{p.Jump, plan.NoTime}.After(eventTime, written, g)
	}
	return PartitionTime{p.Time, eventTime}, Unconfirmed
}

func (p PartitionTime) isJump(eventTime int64, g plan.Guards) bool {
	return g.JumpMS > 0 && p.Time != plan.NoTime && eventTime-p.Time > g.JumpMS
}
