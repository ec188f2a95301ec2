package watermark

import "github.com/leatlog/leat/internal/engine/plan"

// PartitionTime is the greatest event time of an input partition so far. It leaves out times that come from wrong clocks,
// because one record from the year 2099 would make all others late. It uses no clock for that, so a replay decides the same.
type PartitionTime struct {
	// Time never goes back.
	Time int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// Jump is the event time of the last record if that was too far ahead to count at once. Otherwise it is plan.NoTime.
	Jump int64 `cbor:"2,keyasint,omitzero" unit:"time"`
}

// NoRecords is the time of a partition before its first record.
var NoRecords = PartitionTime{plan.NoTime, plan.NoTime}

// Doubt is the reason why an event time does not count.
type Doubt uint8

// The doubts.
const (
	// NoDoubt: it counts.
	NoDoubt Doubt = iota
	// AheadOfRecord: it is too far after the Kafka timestamp of its own record.
	AheadOfRecord
	// Unconfirmed: it is too far after the partition time, and counts only if the next record is about as far ahead.
	Unconfirmed
)

// After returns the time after a record. eventTime is plan.NoTime for a record that does not move time, and written is its
// Kafka timestamp. The first record of a partition never counts as a jump, because there is nothing to compare it with.
func (p PartitionTime) After(eventTime, written int64, g plan.Guards) (PartitionTime, Doubt) {
	switch {
	case eventTime == plan.NoTime:
		return p, NoDoubt
	case g.AheadMS > 0 && written >= 0 && eventTime-written > g.AheadMS:
		return p, AheadOfRecord
	case g.JumpMS == 0 || p.Time == plan.NoTime || eventTime-p.Time <= g.JumpMS:
		return PartitionTime{max(p.Time, eventTime), plan.NoTime}, NoDoubt
	case p.Jump != plan.NoTime && p.Jump-eventTime <= g.JumpMS: // it confirms the jump, and may be one itself
		return PartitionTime{p.Jump, plan.NoTime}.After(eventTime, written, g)
	}
	return PartitionTime{p.Time, eventTime}, Unconfirmed
}
