package watermark

import "github.com/leatlog/leat/internal/plan"

// PartitionTime is the greatest confirmed event time in an input partition. It decides which records are late.
//
// One record from a clock that is five minutes fast must not make the next five minutes' records late. So a large step counts
// only once the next record confirms it, and so does a partition's first record:
//
//	event time   12:00   12:00   12:05   12:01   15:00   15:00
//	Time         -       12:00   12:00   12:01   12:01   15:00
//	Jump         12:00   -       12:05   -       15:00   -
//
// The rule doesn't use the wall clock, so a replay finds the same records late. [Step] decides when the record that makes the step
// is processed.
type PartitionTime struct {
	// Time never goes back.
	Time int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// Jump is the last event time if it awaits confirmation. Otherwise it is plan.NoTime.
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
	// Unconfirmed means that the event time is a large step ahead of the partition time.
	Unconfirmed
)

// After returns the time after a record. eventTime is plan.NoTime for a record that does not move time, and written is its
// Kafka timestamp.
func (p PartitionTime) After(eventTime, written int64, g plan.Guards) (PartitionTime, Doubt) {
	switch {
	case eventTime == plan.NoTime:
		return p, NoDoubt
	case g.IsAhead(eventTime, written):
		return p, AheadOfRecord
	case p.Jump != plan.NoTime:
		p = p.settle(eventTime, g)
	}
	if p.isJump(eventTime, g) {
		return PartitionTime{p.Time, eventTime}, Unconfirmed
	}
	return PartitionTime{max(p.Time, eventTime), plan.NoTime}, NoDoubt
}

// Latest returns the time that the partition will have reached if its last step is confirmed.
func (p PartitionTime) Latest() int64 { return max(p.Time, p.Jump) }

// settle resolves the pending jump, given the next event time. Two records vouch for the earlier of their times. If the jump is
// no more than an ordinary step from there, it is confirmed.
func (p PartitionTime) settle(next int64, g plan.Guards) PartitionTime {
	settled := PartitionTime{max(p.Time, min(p.Jump, next)), plan.NoTime}
	if !settled.isJump(p.Jump, g) {
		settled.Time = p.Latest()
	}
	return settled
}

func (p PartitionTime) isJump(eventTime int64, g plan.Guards) bool {
	return g.JumpMS > 0 && (p.Time == plan.NoTime || eventTime-p.Time > g.JumpMS)
}
