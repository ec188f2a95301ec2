package watermark

import "github.com/leatlog/leat/internal/plan"

// Input tracks event time in an input partition whose records need sorting, either because its source declares a
// disorder bound or because another app writes it. It depends only on the records read so far, and on which
// large steps the caller believes.
//
//	event time   10   14   12   20   15      with a disorder of 3
//	turn         10   14   12   20   17      the last record is beyond the bound
//	Promise       7   11   11   17   17
type Input struct {
	PartitionTime
	// Promise is a lower bound for the turn times of future records.
	Promise int64
	// Firm is a lower bound for the times that another app will hand over, even if one of its idle partitions resumes.
	Firm int64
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

// longGapMS is the length of a gap from which [Input.Read] asks whether it is real.
const longGapMS = 31 * 24 * 3600 * 1000

// Read advances the partition's time past one record. written is the record's Kafka timestamp, and h is its handover,
// or nil.
//
// A record with a large step is sorted by its own time, and the Promise follows only once the step is confirmed. But a record
// from the year 2099 would wait in the sorter forever. So believes must accept the time, and give the same answer if the record
// is read again.
func (in *Input) Read(eventTime, written int64, g plan.Guards, h *plan.Handover, believes func(time int64) bool) (r Reading) {
	own, bound := eventTime, int64(0)
	r.Claim = eventTime
	if h == nil {
		in.PartitionTime, r.Doubt = in.After(eventTime, written, g)
		passesAtOnce := in.Disorder == 0 && eventTime-in.Time <= longGapMS // without a bound, no record waits for long
		if r.Doubt == Unconfirmed && (passesAtOnce || believes(eventTime)) {
			r.Doubt = NoDoubt
		}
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
		r.Doubt, r.TimestampDoubt = in.takeOver(r.Claim, written, g, believes)
		believed := min(h.Time, in.Time)
		own, bound = min(own, believed), believed-in.Disorder
		wanted := HandedOverTime(eventTime, believed, in.Disorder)
		r.Time = max(wanted, in.Promise)
		r.HandedOver = wanted >= in.Promise && believed == h.Time
		if wanted < in.Promise {
			r.Disorder = plan.DisorderError{Kind: plan.BehindPromise, Time: wanted, Reached: in.Promise}
		}
		in.Promise = max(in.Promise, min(h.Watermark, in.Time)-in.Disorder)
		in.Firm = max(in.Firm, min(h.Watermark-h.FirmLag, in.Time)-in.Disorder)
		in.Behind = !h.Quiet
	}
	if in.Disorder > 0 && own != plan.NoTime && own < bound {
		r.Disorder = plan.DisorderError{Kind: plan.BeyondBound, Time: own, Reached: r.Time}
	}
	return r
}

// HandedOverTime returns the time at which another app's record belongs, given the time in its header and the reader's disorder bound.
func HandedOverTime(eventTime, claim, disorder int64) int64 {
	return max(min(eventTime, claim), claim-disorder, 0)
}

// takeOver advances the partition time to the time that another app claims in a record's header.
//
// That app has applied its own guards, and the records of its tasks are interleaved, so the next record can't confirm a step. The
// claim counts at once, unless it comes after a long gap that believes doesn't accept. The timestamp then counts in its place.
func (in *Input) takeOver(claim, timestamp int64, g plan.Guards, believes func(int64) bool) (ofClaim, ofTimestamp Doubt) {
	isPlausible := func(time, known int64) bool {
		return g.JumpMS == 0 || time-known <= max(g.JumpMS, longGapMS) || believes(time)
	}
	known := in.Time
	if known <= 0 { // rows that the writer has loaded first have no time
		known = timestamp
	}
	time := in.Time
	if isPlausible(timestamp, known) {
		time = timestamp
	} else {
		ofTimestamp = Unconfirmed
	}
	if isPlausible(claim, known) {
		time = claim
	} else {
		ofClaim = Unconfirmed
	}
	in.PartitionTime = PartitionTime{max(in.Time, time), plan.NoTime}
	return ofClaim, ofTimestamp
}
