package rollup

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// trailingTime follows another time value, and equals that value's minimum over the last limits.leeway. It falls
// immediately, but rises only after that delay.
type trailingTime struct {
	Time int64
	// Rises lists the scheduled increases of Time, in ascending order.
	Rises []rise
}

// rise is a scheduled increase: when moment.Clock reaches At, the time advances to To.
type rise struct{ To, At int64 }

// lower caps Time and its scheduled increases at limit.
func (t *trailingTime) lower(limit int64) {
	if limit <= t.Time {
		t.Time = limit
		t.Rises = t.Rises[:0]
		return
	}
	if i := slices.IndexFunc(t.Rises, func(r rise) bool { return r.To >= limit }); i >= 0 {
		t.Rises[i].To = limit
		t.Rises = t.Rises[:i+1]
	}
}

// raise advances Time to at least limit, without waiting.
func (t *trailingTime) raise(limit int64) {
	t.Time = max(t.Time, limit)
	t.Rises = slices.DeleteFunc(t.Rises, func(r rise) bool { return r.To <= limit })
}

// follow records the current value of the time that t trails, and applies the scheduled increases that are due.
func (t *trailingTime) follow(value, clock int64, l limits) {
	t.lower(value)
	for len(t.Rises) > 0 && t.Rises[0].At <= clock {
		t.Time = t.Rises[0].To
		t.Rises = slices.Delete(t.Rises, 0, 1)
	}
	next := rise{To: value, At: clock + l.leeway()}
	last := len(t.Rises) - 1
	switch {
	case value == t.Time:
	case last >= 0 && value == t.Rises[last].To:
	case last >= 0 && next.At-t.Rises[last].At < l.tick(): // combine rises within one tick, to keep the list short
		t.Rises[last].To = value
	default:
		t.Rises = append(t.Rises, next)
	}
}

func (t *trailingTime) append(dst []byte) []byte {
	appendRise := func(r *rise, dst []byte) []byte { return metric.AppendInts(dst, r.To, r.At) }
	return appendList(metric.AppendInts(dst, t.Time), t.Rises, appendRise)
}

func readTrailingTime(d *metric.Decoder) trailingTime {
	return trailingTime{Time: d.Int(), Rises: readList(d, func(d *metric.Decoder) rise { return rise{To: d.Int(), At: d.Int()} })}
}
