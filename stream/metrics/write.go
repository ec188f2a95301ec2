package metrics

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// ErrRefused means that [Receiver.Write] refused some samples. The remaining samples were written.
var ErrRefused = errors.New("samples were refused")

// Write ingests samples directly, as if they had arrived in a request.
//
// Deltas (see rollup.Sample.Delta) add up, even if they are equal, and may come in any order. Any other sample must be at
// least a millisecond later than its series' previous sample. Write refuses it if the previous sample is in the same call,
// and otherwise the rollup drops it.
//
// If the samples take more than eight times Config.MaxRequestBytes in memory, Write stores none of them, and fails.
//
// After any other error except [ErrRefused], call the same Receiver again with the same samples. They will count once, even
// if the failed call has stored some of them. If you repeat a call that has succeeded, its deltas count again.
func (r *Receiver) Write(ctx context.Context, samples ...rollup.Sample) error {
	q := r.newRequest()
	defer q.release()
	q.trusted = true
	newest := map[uint64]int64{} // by series key
	for _, s := range samples {
		for name, value := range s.Labels.All() {
			q.pairs = append(q.pairs, pair{name, value})
		}
		q.beginSeries()
		reading := metric.Reading{Time: s.Time.UnixMilli(), Value: s.Value, Histogram: (*metric.Histogram)(s.Histogram), Delta: s.Delta}
		if s.Stale {
			reading.Value = metric.StaleMarker()
			reading.Histogram = nil
		}
		if previous, found := newest[q.current.key]; found && !s.Delta && reading.Time <= previous {
			q.refuse(invalidSample, invalidSeries{q.current.Labels, "a sample that is not a millisecond later than the previous one: set Delta if they should add up"})
		} else if q.add(reading) {
			newest[q.current.key] = reading.Time
		}
	}
	if err := q.full(); err != nil {
		return err
	}
	call := r.identifyDeltas(q.points)
	if err := r.write(ctx, q); err != nil {
		r.noteFailed(call)
		return err
	}
	return q.refusal()
}

// writeCall describes the deltas in a call of [Receiver.Write]. Their IDs count up from firstID.
type writeCall struct {
	hash    uint64
	firstID int64
}

// maxFailedCalls limits how many failed calls a receiver remembers, because they may never be retried.
const maxFailedCalls = 1 << 14

// identifyDeltas gives each delta an ID. The IDs are new, unless a call with the same deltas has failed. In that case,
// this call takes over its IDs. If it isn't the retry, but just happens to be equal, the retry will get new IDs instead,
// so the sum is right either way.
func (r *Receiver) identifyDeltas(points []point) writeCall {
	hash := xxhash.New()
	var encoded []byte
	for i := range points {
		encoded = points[i].Append(encoded[:0], points[i].Labels, &metric.Reading{})
		_, _ = hash.Write(encoded) // it cannot fail
	}
	call := writeCall{hash.Sum64(), 1 + rand.Int64N(1<<62)}
	r.mu.Lock()
	failed := slices.IndexFunc(r.failed, func(c writeCall) bool { return c.hash == call.hash })
	if failed >= 0 {
		call = r.failed[failed]
		r.failed = slices.Delete(r.failed, failed, failed+1)
	}
	r.mu.Unlock()
	for i := range points {
		if p := &points[i]; p.Delta {
			p.ID = call.firstID + int64(i)
			p.IsFirstAttempt = failed < 0
		}
	}
	return call
}

func (r *Receiver) noteFailed(call writeCall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(r.failed[max(0, len(r.failed)+1-maxFailedCalls):], call)
}
