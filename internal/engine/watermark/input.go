package watermark

import "github.com/leatlog/leat/internal/engine/plan"

// Input is the time of an input partition whose records need not be in the order of their turns: its source has declared its
// disorder, or another app has written it. Like [PartitionTime], it depends only on the records so far.
//
//	event time   10   14   12   20   15      with a disorder of 3
//	turn         10   14   12   20   17      the last record is beyond the bound
//	Promise       7   11   11   17   17
type Input struct {
	PartitionTime
	// Promise is the least time that the turns of further records can have.
	Promise int64
	// Disorder is the declared bound in milliseconds, or 0.
	Disorder int64
	// Behind is set if the last record of another app says that this app may be catching up.
	Behind bool
}

// Reading is what [Input.Read] finds out about a record.
type Reading struct {
	// Time is that of its turn. HandedOver is set if it has got that from the app that wrote it.
	Time       int64
	HandedOver bool
	Doubt      Doubt
	// Disorder has Time < Reached if the record comes too late for the turn that it should have had.
	Disorder plan.DisorderError
}

// Read moves the time by a record, which has a handover or nil. The other arguments are those of [PartitionTime.After].
func (in *Input) Read(eventTime, written int64, g plan.Guards, h *plan.Handover) (r Reading) {
	own, bound := eventTime, int64(0)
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
		own, bound = min(own, h.Time), h.Time-in.Disorder
		wanted := max(own, bound, 0)
		r.Time = max(wanted, in.Promise)
		r.HandedOver = wanted >= in.Promise
		if !r.HandedOver {
			r.Disorder = plan.DisorderError{Kind: plan.BehindPromise, Time: wanted, Reached: in.Promise}
		}
		in.PartitionTime = PartitionTime{max(in.Time, h.Time, h.Watermark), plan.NoTime}
		in.Promise = max(in.Promise, h.Watermark-in.Disorder)
		in.Behind = !h.Quiet
	}
	if in.Disorder > 0 && own != plan.NoTime && own < bound {
		r.Disorder = plan.DisorderError{Kind: plan.BeyondBound, Time: own, Reached: r.Time}
	}
	return r
}
