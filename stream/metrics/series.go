package metrics

import (
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
)

// seriesMinutes is how long a receiver remembers a series after its last sample.
const seriesMinutes = 15

// seriesTable tracks a receiver's recently active series. It serves three purposes:
//
//   - A series' labels are written to the topic only once per period. The table remembers the last such period, so
//     that other samples can omit the labels.
//   - It enforces the series limit.
//   - It speeds up remote write 1.0, which repeats all labels with each sample. Decoding, validating and hashing them
//     would cost more than everything else combined. A sender always encodes a series the same way, so the table is
//     keyed by a hash of the raw bytes, and labels are decoded only when they must be written.
//
// A series has several entries if it arrives from several replicas or over several protocols. The table is only a
// cache: after a restart it is empty, and the receiver writes all labels again. It is safe for concurrent use.
type seriesTable struct {
	limit int
	// former holds the pass-through rules from before recent reloads. It is read-only once samples arrive.
	former []formerPass

	mu      sync.Mutex
	classes *classes
	entries []seriesEntry
	// uses is parallel to entries. It is a separate slice because padding would grow its three bytes to eight inside
	// seriesEntry.
	uses  []seriesUse
	index metric.Index
	// free lists the unused indexes in entries, in descending order.
	free []int32
	// byJob counts the selected series per job hash. others counts the series that match no rule.
	byJob  [256]int
	others int
	// swept is the time of the last sweep, in minutes since the Unix epoch.
	swept       int64
	instruments instruments
}

type seriesEntry struct {
	// key is 0 if the entry is unused. series and replica are the hashes to copy into the series' points.
	key, series uint64
	replica     uint32
	// period is the last period in which the labels were written, or 0 if they never were. See periodOf.
	period uint32
}

// knownSeries is a copy of a seriesTable entry, together with its class.
type knownSeries struct {
	seriesEntry
	class class
}

// seriesUse holds a hash of a series' job label, the minutes since its last sample, and its class.
type seriesUse struct {
	job, idle uint8
	class     class
}

// keySeed is random so that senders can't craft key collisions. After a collision, only one series' labels would be
// written, and a rollup emits no results for a window that contains a sample with unknown labels.
var keySeed = maphash.MakeSeed()

// keyOfBytes returns the seriesTable key for a sender's raw, undecoded labels. It is never 0.
func keyOfBytes(labels []byte) uint64 { return maphash.Bytes(keySeed, labels) | 1 }

// keyOf returns the key for a series whose labels are decoded. It is never 0.
func keyOf(series uint64, replica uint32) uint64 {
	return maphash.Comparable(keySeed, [2]uint64{series, uint64(replica)}) | 1
}

// periodOf returns the period that a sample falls in. A series' labels are written once per period. The result is
// never 0.
func periodOf(series uint64, time int64) uint32 { return metric.PeriodOf(series, time) + 1 }

func (t *seriesTable) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.index.Len()
}

// inherit copies the selected series from the previous receiver's table. Otherwise, a job with too many series could
// crowd them out after a reload.
func (t *seriesTable) inherit(from *seriesTable) {
	from.mu.Lock()
	defer from.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.swept = from.swept
	for slot, e := range from.entries {
		if use := from.uses[slot]; e.key != 0 && use.class != noRule {
			// Make the next sample include the labels.
			e.period = 0
			use.class = inherited
			t.put(e, use)
		}
	}
}

func (t *seriesTable) slotOf(key uint64) (slot int32, found bool) { return t.index.Find(t, key) }

// HashAt implements metric.Table.
func (t *seriesTable) HashAt(slot int32) (key uint64, used bool) {
	if int(slot) >= len(t.entries) {
		return 0, false
	}
	key = t.entries[slot].key
	return key, key != 0
}

// reclassify changes the class of an entry.
func (t *seriesTable) reclassify(key uint64, to class) {
	slot, _ := t.slotOf(key)
	t.count(int(slot), -1)
	t.uses[slot].class = to
	t.count(int(slot), 1)
}

// find returns the entry and class for key, and resets its idle time. The entry is nil if key is unknown. The caller
// must hold mu.
func (t *seriesTable) find(key uint64) (*seriesEntry, class) {
	slot, found := t.slotOf(key)
	if !found {
		return nil, noRule
	}
	t.uses[slot].idle = 0
	return &t.entries[slot], t.uses[slot].class
}

// recall looks up each entry by key, and fills in its other fields if the series is cached. It skips zero keys, as
// well as inherited and pass-through series, whose labels must be decoded.
func (t *seriesTable) recall(entries []knownSeries, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(now)
	for i := range entries {
		if entries[i].key == 0 {
			continue
		}
		if known, class := t.find(entries[i].key); known != nil && class != inherited && !t.classes.passes[class] {
			entries[i] = knownSeries{*known, class}
		}
	}
}

// admit enforces the series limit on q, and strips the labels that have already been written in the current period.
func (t *seriesTable) admit(q *request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(q.now)
	var lastKey, refusedKey uint64
	var lastPeriod uint32
	var refusedClass class
	for i := range q.points {
		p := &q.points[i]
		if p.Labels == "" { // already found by recall
			continue
		}
		e, class := t.find(p.key)
		switch {
		case class == inherited:
			p.class = t.classes.of(p.Labels)
			t.reclassify(p.key, p.class)
		case e != nil:
			p.class = class
		case p.key == refusedKey: // avoid rereading the labels for every sample of a refused series
			p.class = refusedClass
		default:
			p.class = t.classes.of(p.Labels)
			e = t.add(p)
		}
		if t.classes.passes[p.class] {
			q.pass(p)
		} else if e != nil && e.period == 0 && p.key != lastKey { // no sample of the series has been written yet
			q.endPassing(p, t.former)
		}
		if e == nil && p.class == noRule {
			refusedKey = p.key
			refusedClass = p.class
			p.isLeftOut = true
			q.leftOut++
			continue
		}
		if e == nil {
			q.refuseLazily(tooManySeries, func() error {
				return fmt.Errorf("series %.300s is beyond the limit of %d series: send fewer, or raise max_series", p.Labels.String(), t.limit)
			})
			refusedKey = p.key
			refusedClass = p.class
			p.key = 0
			continue
		}
		period := periodOf(p.Series, p.Time)
		p.isNew = e.period == 0
		p.needsLabels = period != e.period && (period != lastPeriod || p.key != lastKey)
		lastKey, lastPeriod = p.key, period
	}
	if q.refused[tooManySeries] != nil {
		q.points = slices.DeleteFunc(q.points, func(p point) bool { return p.key == 0 })
	}
	t.instruments.judge(q)
	for i := range q.points {
		if p := &q.points[i]; !p.needsLabels {
			p.Labels = ""
		}
	}
}

// add creates the entry for p's series, or returns nil if the table is full.
//
// The table usually fills up because one job has a high-cardinality label, such as a user ID. If we then refused all
// new series, every other job would lose its metrics at its next deploy. So an extra 25% is reserved for jobs with
// less than half as many series as the largest job. We count by job rather than by sender address, because a load
// balancer hides the addresses.
func (t *seriesTable) add(p *point) *seriesEntry {
	job := uint8(xxhash.Sum64String(p.Labels.Get("job")))
	switch over := t.index.Len() - t.others - t.limit; {
	case p.class == noRule && t.others >= t.limit:
		return nil
	case p.class != noRule && t.isFullFor(job, over):
		return nil
	}
	return t.put(seriesEntry{key: p.key, series: p.Series, replica: p.Replica}, seriesUse{job: job, class: p.class})
}

// isFullFor reports whether a job's new series must be refused. over is the number of selected series minus the limit.
func (t *seriesTable) isFullFor(job uint8, over int) bool {
	return over >= t.limit/4 || (over >= 0 && t.byJob[job] >= slices.Max(t.byJob[:])/2)
}

// put adds an entry, whatever the limit.
func (t *seriesTable) put(e seriesEntry, use seriesUse) *seriesEntry {
	slot := int32(len(t.entries))
	if last := len(t.free) - 1; last >= 0 {
		slot = t.free[last]
		t.free = t.free[:last]
	} else {
		t.entries = append(t.entries, seriesEntry{})
		t.uses = append(t.uses, seriesUse{})
	}
	t.entries[slot] = e
	t.uses[slot] = use
	t.index.Add(t, slot)
	t.count(int(slot), 1)
	return &t.entries[slot]
}

// count adds change (1 or -1) to the series counter for the entry in slot.
func (t *seriesTable) count(slot, change int) {
	if t.uses[slot].class == noRule {
		t.others += change
	} else {
		t.byJob[t.uses[slot].job] += change
	}
}

// written notes that the labels in a request are durable.
func (t *seriesTable) written(q *request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range q.points {
		if p := &q.points[i]; p.Labels != "" {
			if e, _ := t.find(p.key); e != nil {
				e.period = periodOf(p.Series, p.Time)
			}
		}
	}
}

// sweep removes the entries that have been idle for too long, once a minute.
func (t *seriesTable) sweep(now time.Time) {
	elapsed := now.Unix()/60 - t.swept
	if elapsed <= 0 && elapsed > -seriesMinutes { // tolerate small steps back: a slow request can be from an earlier minute
		return
	}
	t.swept += elapsed
	t.free = t.free[:0]
	t.instruments.sweep(t.swept)
	for slot := len(t.entries) - 1; slot >= 0; slot-- {
		e := &t.entries[slot]
		use := &t.uses[slot]
		use.idle += uint8(min(max(elapsed, 0), seriesMinutes+1))
		if e.key != 0 && use.idle > seriesMinutes {
			t.index.Remove(t, int32(slot))
			t.count(slot, -1)
			e.key = 0
		}
		if e.key == 0 {
			t.free = append(t.free, int32(slot))
		}
	}
}
