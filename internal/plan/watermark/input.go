package watermark

import "github.com/leatlog/leat/internal/plan"

// Input tracks event time in an input partition whose records need sorting, either because its source declares a
// disorder bound or because another app writes it. Like [PartitionTime], it depends only on the records read so far.
//
//	event time   10   14   12   20   15      with a disorder of 3
//	turn         10   14   12   20   17      the last record is beyond the bound
//	Promise       7   11   11   17   17
type Input struct {
	PartitionTime
	// Promise is a lower bound for the turn times of future records.
	Promise int64
	// Disorder is the declared bound in milliseconds, or 0.
	Disorder int64
	// Behind is set if the upstream app's last record indicated that it may be catching up.
	Behind bool
}

// Reading is what [Input.Read] finds out about a record.
type Reading struct {
	// Time is the time of the record's turn. HandedOver is set if the upstream app supplied it.
	Time       int64
	HandedOver bool
	// Doubt says why the time Claim didn't count.
	Doubt Doubt
	Claim int64
	// TimestampDoubt says why the record's own timestamp couldn't take the place of a handed-over Time.
	TimestampDoubt Doubt
	// Disorder describes a record that arrived too late to be sorted into place. It is valid if Disorder.Time <
	// Disorder.Reached.
	Disorder plan.DisorderError
}

// Read advances the partition's time past one record. written is the record's Kafka timestamp, and h is its handover,
// or nil.
func (in *Input) Read(eventTime, written int64, g plan.Guards, h *plan.Handover) (r Reading) {
	own, bound := eventTime, int64(0)
	r.Claim = eventTime
	if h == nil {
		in.PartitionTime, r.Doubt = in.After(eventTime, written, g)
		if r.Doubt != NoDoubt {
			own = plan.NoTime
		}
		bound = max(in.Promise, in.Time-in.Disorder)
		if own != plan.NoTime {
			in.Promise = bound
			in.Behind = false
		}
		r.Time = max(own, bound, 0)
	} else {
		r.Claim = max(h.Time, h.Watermark)
		r.Doubt, r.TimestampDoubt = in.takeOver(r.Claim, written, g)
		believed := min(h.Time, in.Time)
		own, bound = min(own, believed), believed-in.Disorder
		wanted := max(own, bound, 0)
		r.Time = max(wanted, in.Promise)
		r.HandedOver = wanted >= in.Promise && believed == h.Time
		if wanted < in.Promise {
			r.Disorder = plan.DisorderError{Kind: plan.BehindPromise, Time: wanted, Reached: in.Promise}
		}
		in.Promise = max(in.Promise, min(h.Watermark, in.Time)-in.Disorder)
		in.Behind = !h.Quiet
	}
	if in.Disorder > 0 && own != plan.NoTime && own < bound {
		r.Disorder = plan.DisorderError{Kind: plan.BeyondBound, Time: own, Reached: r.Time}
	}
	return r
}

// takeOver advances the partition time to the time that another app claims in a record's header, as far as the guards allow.
//
// The timestamp of such a record is its event time, and doesn't say when it was written. A straggler from last week rightly
// claims today's time. So the claim may be ahead by as much as a jump, either of the timestamp or of the partition time. If it
// is further ahead, the timestamp counts in its place.
//
// The timestamp can also announce a jump. After a gap of a year, the writer's own guard holds back its first record's claim, and
// the second record then confirms the jump in both apps.
func (in *Input) takeOver(claim, timestamp int64, g plan.Guards) (ofClaim, ofTimestamp Doubt) {
	before := in.PartitionTime
	if before.Time == 0 { // rows that the writer has loaded first have no time
		before = NoRecords
	}
	if g.AheadMS > 0 && g.JumpMS > 0 {
		g.AheadMS = max(g.AheadMS, g.JumpMS)
	} else {
		g.AheadMS = 0
	}
	byTimestamp, ofTimestamp := before.After(timestamp, timestamp, g)
	in.PartitionTime, ofClaim = before.After(claim, max(timestamp, before.Time), g)
	switch {
	case ofClaim == AheadOfRecord:
		in.PartitionTime = byTimestamp
	case ofClaim == NoDoubt && in.isJump(timestamp, g):
		in.Jump = timestamp
	}
	return ofClaim, ofTimestamp
}
