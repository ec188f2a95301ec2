package metrics

import (
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/metric"
)

// seriesMinutes is how long a receiver remembers a series after its last sample.
const seriesMinutes = 15

// seriesTable has the series for which a receiver has taken samples lately. It has three purposes:
//
//   - It knows for which period the topic has the labels of a series, so that the other samples of that period can go without them.
//   - It limits the number of series.
//   - It saves most of the work for remote write 1.0, which repeats all labels with each sample. Decoding, checking and hashing them
//     took more time than everything else together. But a sender encodes a series in the same way each time. So the key of such a
//     series is a hash of those bytes, and its labels are decoded only when the topic needs them.
//
// So a series has several entries if it comes from several replicas, or by several protocols. The table is only a cache: after a
// restart it is empty, and the receiver writes all labels again. It is safe for concurrent use.
type seriesTable struct {
	limit int
	// former does not change after the first sample.
	former []formerPass

	mu      sync.Mutex
	classes *classes
	entries []seriesEntry
	// uses has an element for each entry. As a part of the entry, its three bytes would take eight.
	uses  []seriesUse
	index metric.Index
	// free has the slots of entries that are not in use, the lowest one last.
	free []int32
	// byJob has the number of selected entries for each value of seriesUse.job. others is the number of the other entries.
	byJob  [256]int
	others int
	// swept is the minute at which old entries were last removed, since the Unix epoch.
	swept       int64
	instruments instruments
}

type seriesEntry struct {
	// key is 0 if the entry is not in use. series and replica are those of the points.
	key, series uint64
	replica     uint32
	// period is the last one in which the topic has got the labels, see periodOf. It is 0 if there is none.
	period uint32
}

// knownSeries is a result of recall.
type knownSeries struct {
	seriesEntry
	class class
}

// seriesUse has a hash of the label job, the number of minutes since the last sample, and the series' class.
type seriesUse struct {
	job, idle uint8
	class     class
}

// keySeed keeps senders from choosing two series with the same key. The topic would get the labels of only one of them, and a rollup
// has no results for a window with a sample whose labels it lacks.
var keySeed = maphash.MakeSeed()

// keyOfBytes returns the key for labels as a sender has encoded them. It is never 0.
func keyOfBytes(labels []byte) uint64 { return maphash.Bytes(keySeed, labels) | 1 }

// keyOf returns the key for a series whose labels are decoded. It is never 0.
func keyOf(series uint64, replica uint32) uint64 {
	return maphash.Comparable(keySeed, [2]uint64{series, uint64(replica)}) | 1
}

// periodOf returns a number for the period of a sample. It is never 0.
func periodOf(series uint64, time int64) uint32 { return metric.PeriodOf(series, time) + 1 }

func (t *seriesTable) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.index.Len()
}

// inherit keeps the places of the selected series of another table. After a reload, a job with too many series could otherwise take them.
func (t *seriesTable) inherit(from *seriesTable) {
	from.mu.Lock()
	defer from.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.swept = from.swept
	for slot, e := range from.entries {
		if use := from.uses[slot]; e.key != 0 && use.class != noRule {
			// so its next sample has the labels
			e.period = 0
			use.class = inherited
			t.put(e, use)
		}
	}
}

func (t *seriesTable) slotOf(key uint64) (slot int32, found bool) {
	return t.index.Find(key, func(slot int32) bool { return int(slot) < len(t.entries) && t.entries[slot].key == key })
}

// reclassify changes the class of an entry.
func (t *seriesTable) reclassify(key uint64, to class) {
	slot, _ := t.slotOf(key)
	t.count(int(slot), -1)
	t.uses[slot].class = to
	t.count(int(slot), 1)
}

// find returns the entry with a key and its class, or nil. It counts as a use. The caller holds mu.
func (t *seriesTable) find(key uint64) (*seriesEntry, class) {
	slot, found := t.slotOf(key)
	if !found {
		return nil, noRule
	}
	t.uses[slot].idle = 0
	return &t.entries[slot], t.uses[slot].class
}

// recall completes entries that have only their keys, as far as it knows them. It skips those whose key is 0, and those that pass
// through, whose labels are always needed.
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

// admit removes the samples of series beyond the limit from a request, and the labels that the topic has already.
func (t *seriesTable) admit(q *request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(q.now)
	var lastKey, refusedKey uint64
	var lastPeriod uint32
	var refusedClass class
	for i := range q.points {
		p := &q.points[i]
		if p.Labels == "" { // it was recalled
			continue
		}
		e, class := t.find(p.key)
		switch {
		case class == inherited:
			p.class = t.classes.of(p.Labels)
			t.reclassify(p.key, p.class)
		case e != nil:
			p.class = class
		case p.key == refusedKey: // a series can have a million samples, and the next case reads its labels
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

// add adds the entry for a point, or returns nil if there is no room for it.
//
// When the limit is reached, that is usually the fault of one job with a label such as a user id. If all new series were refused then,
// every other job would lose its metrics with its next deployment. So there is room for a quarter more, for the jobs that have less
// than half as many series as the largest. It counts by job, because behind a load balancer all senders have one address.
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

// isFullFor reports whether a job may not add a series while the table exceeds its limit by over series.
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
	t.index.Add(e.key, slot)
	t.count(int(slot), 1)
	return &t.entries[slot]
}

// count adds an entry to the numbers of series, or removes it.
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
	if elapsed <= 0 && elapsed > -seriesMinutes { // a slow request can be from an earlier minute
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
			t.index.Remove(e.key)
			t.count(slot, -1)
			e.key = 0
		}
		if e.key == 0 {
			t.free = append(t.free, int32(slot))
		}
	}
}
