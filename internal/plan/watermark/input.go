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
	Doubt      Doubt
	// Disorder describes a record that arrived too late to be sorted into place. It is valid if Disorder.Time <
	// Disorder.Reached.
	Disorder plan.DisorderError
}

// Read advances the partition's time past one record. written is the record's Kafka timestamp, and h is its handover,
// or nil.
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
