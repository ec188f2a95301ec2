package checkpoint

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// FirstRead is what a rebuild or a replay must know to give old records the same table rows as a task did. An old record is one
// from before Since, and looks up the table's [plan.History].
//
// Suppose that an old order finds no customer, and that the customer signs up a month later. A replay would find that row,
// because it is the key's first. So the task remembers how much the topic held when the order missed.
type FirstRead struct {
	// Topic is the table's input topic.
	Topic NameSum
	// Via is the repartition topic through which the rows reach the task, or 0 if the task reads Topic itself. Each copy of a table
	// has its own FirstRead, so a copy that a deploy adds doesn't change the past of the others.
	Via NameSum
	// Since is the time at which the task first read the rows, or [BeforeAllRecords].
	Since int64
	// Misses has an entry for each horizon at which old records have found no row.
	Misses Misses
	// Watch has some of the keys that those records have missed. No result depends on it.
	Watch Watch
}

// Watch lets a task notice that the rows for its old records were imported too late, even after a restart.
type Watch struct {
	// From is the event time from which the task watches for the keys, or 0 until the table has its first row.
	From int64
	Keys []WatchedKey
}

// WatchedKey is the hash of a key, and the event time up to which its record would still have got the row.
type WatchedKey struct{ Sum, AwaitedUntil int64 }

// BeforeAllRecords is the value of [FirstRead.Since] at which no record is old.
const BeforeAllRecords = 0

// NewFirstRead returns a FirstRead for which no record is old. via is the name for [FirstRead.Via], or "".
func NewFirstRead(topic, via string) FirstRead {
	f := FirstRead{Topic: SumOf(topic), Since: BeforeAllRecords}
	if via != "" {
		f.Via = SumOf(via)
	}
	return f
}

// ID combines Topic and Via.
func (f *FirstRead) ID() int64 { return int64(f.Via)<<32 | int64(f.Topic) }

// Misses lists spans that may overlap. The least horizon then applies.
type Misses []MissedSpan

// MissedSpan describes the old records that have found no row below a horizon.
type MissedSpan struct {
	// From is the least time of the records' turns, and Last the latest turn. Last has no rank, because a replay has its own ranks.
	From    int64
	Last    plan.Turn
	Horizon Horizon
}

// Horizon says how much a table's topic held.
type Horizon struct {
	// Time is the greatest event time of any row, or plan.NoTime.
	Time int64
	// End is the end offset of the task's own partition. It is [UnknownEnd] if the task reads the history from several
	// partitions, and after the offsets have changed. Time then decides alone.
	End int64
}

// UnknownEnd is a value of [Horizon.End].
const UnknownEnd = -1

// mostMisses limits [FirstRead.Misses].
const mostMisses = 6

// Includes reports whether the topic already held a row. offset is UnknownEnd if the row may be from another partition.
func (h Horizon) Includes(time, offset int64) bool {
	if h.End == UnknownEnd || offset == UnknownEnd {
		return time <= h.Time
	}
	return offset < h.End
}

func (h Horizon) compare(other Horizon) int {
	if h.End == UnknownEnd || other.End == UnknownEnd {
		return cmp.Compare(h.Time, other.Time)
	}
	return cmp.Compare(h.End, other.End)
}

func withoutRank(t *plan.Turn) plan.Turn {
	return plan.Turn{Time: t.Time, Partition: t.Partition, Offset: t.Offset}
}

func (m *MissedSpan) covers(turn *plan.Turn) bool {
	own := withoutRank(turn)
	return m.From <= own.Time && own.Compare(&m.Last) <= 0
}

// extend makes m cover the records of other too.
func (m *MissedSpan) extend(other MissedSpan) {
	m.From = min(m.From, other.From)
	if other.Last.Compare(&m.Last) > 0 {
		m.Last = other.Last
	}
}

// HorizonAt returns the horizon that limits a record's lookup in a rebuild or a replay, or false if there is none.
func (f *FirstRead) HorizonAt(turn *plan.Turn) (least Horizon, found bool) {
	for i := range f.Misses {
		if m := &f.Misses[i]; m.covers(turn) && (!found || m.Horizon.compare(least) < 0) {
			least = m.Horizon
			found = true
		}
	}
	return least, found
}

// NoteMiss records that an old record has found no row below a horizon.
func (f *FirstRead) NoteMiss(turn *plan.Turn, horizon Horizon) {
	miss := MissedSpan{From: turn.Time, Last: withoutRank(turn), Horizon: horizon}
	if n := len(f.Misses); n > 0 && f.Misses[n-1].Horizon.compare(horizon) == 0 {
		f.Misses[n-1].extend(miss)
		return
	}
	f.Misses = append(f.Misses, miss).Limited()
}

// Limited returns as many spans as a task may commit. It modifies m.
func (m Misses) Limited() Misses { return m.mergedTo(mostMisses) }

// mergedTo merges the spans with the closest horizons until at most n are left. Each pair keeps its later horizon. A replay may then
// find a row that the task has missed, but it won't miss one for that reason. mergedTo modifies m.
func (m Misses) mergedTo(n int) Misses {
	slices.SortStableFunc(m, func(a, b MissedSpan) int { return a.Horizon.compare(b.Horizon) })
	for len(m) > n {
		i := cheapest(0, len(m)-1, func(i int) float64 { return float64(m[i+1].Horizon.Time - m[i].Horizon.Time) })
		m[i+1].extend(m[i])
		m = slices.Delete(m, i, i+1)
	}
	return m
}

// FirstReadIn returns what the tasks of one partition have committed about the rows that come from a topic through via, see
// [NewFirstRead]. If the app has no such copy of the table, the result combines the table's other FirstReads. Its
// Misses come from all checkpoints, so there can be more of them than a task may commit.
func FirstReadIn(commits []Commit, topic, via string) FirstRead {
	wanted := NewFirstRead(topic, via)
	var reads []FirstRead
	for _, c := range commits {
		reads = append(reads, c.Checkpoint.Task.Promises.FirstReads()...)
	}
	isWanted := func(f FirstRead) bool { return f.ID() == wanted.ID() }
	isOtherCopy := via != "" && !slices.ContainsFunc(reads, isWanted)
	for _, f := range reads {
		if isWanted(f) || (isOtherCopy && f.Topic == wanted.Topic) {
			wanted.Since = max(wanted.Since, f.Since)
			wanted.Misses = append(wanted.Misses, f.Misses...)
		}
	}
	return wanted
}

// Leat 0.3 refuses a checkpoint with an unknown field, but ignores unknown entries in [Task.Promises]. So a FirstRead is stored
// as such entries, each with two numbers: one for the ID and Since, followed by three for each of its Misses. If
// its Watch has keys, one entry for From follows, and then one for each key. Unlike watermarks, these entries are valid whatever the
// grace periods are.
var (
	firstReadEntry = SumOf("@first-read")
	missesEntry    = SumOf("@misses")
	watchEntry     = SumOf("@watch")
)

const entriesPerMisses = 3

func entry(name NameSum, a, b int64) Promise {
	return Promise{Topic: name, Watermark: plan.Watermark{Time: a, Due: b}}
}

func (p Promise) isOfFirstRead() bool {
	return p.Topic == firstReadEntry || p.isOfMisses() || p.isOfWatch()
}

// WithFirstReads returns a copy that has the given FirstReads, and no others.
func (p Promises) WithFirstReads(reads []FirstRead) Promises {
	var all Promises
	for _, f := range reads {
		all = append(all, entry(firstReadEntry, f.ID(), f.Since))
		for _, m := range f.Misses {
			all = append(all,
				entry(missesEntry, m.From, m.Last.Time),
				entry(missesEntry, int64(m.Last.Partition), m.Last.Offset),
				entry(missesEntry, m.Horizon.Time, m.Horizon.End))
		}
		if len(f.Watch.Keys) > 0 {
			all = append(all, entry(watchEntry, f.Watch.From, 0))
		}
		for _, key := range f.Watch.Keys {
			all = append(all, entry(watchEntry, key.AwaitedUntil, key.Sum))
		}
	}
	for _, other := range p {
		if !other.isOfFirstRead() {
			all = append(all, other)
		}
	}
	return all
}

// FirstReads returns the FirstReads among the entries. The caller may modify them.
func (p Promises) FirstReads() (reads []FirstRead) {
	lacksMisses := func(entry Promise) bool { return entry.Topic != missesEntry }
	for len(p) > 0 {
		head := p[0]
		p = p[1:]
		if head.Topic != firstReadEntry {
			continue
		}
		id := head.Watermark.Time
		f := FirstRead{Topic: NameSum(id), Via: NameSum(id >> 32), Since: head.Watermark.Due}
		for ; len(p) >= entriesPerMisses && !slices.ContainsFunc(p[:entriesPerMisses], lacksMisses); p = p[entriesPerMisses:] {
			times := p[0].Watermark
			place := p[1].Watermark
			horizon := p[2].Watermark
			f.Misses = append(f.Misses, MissedSpan{
				From:    times.Time,
				Last:    plan.Turn{Time: times.Due, Partition: int32(place.Time), Offset: place.Due},
				Horizon: Horizon{Time: horizon.Time, End: horizon.Due},
			})
		}
		f.Watch = p.leadingWatch()
		reads = append(reads, f)
	}
	return reads
}

// leadingWatch decodes the Watch with which the entries begin, if any.
func (p Promises) leadingWatch() (w Watch) {
	for i := 0; i < len(p) && p[i].Topic == watchEntry; i++ {
		numbers := p[i].Watermark
		if i == 0 {
			w.From = numbers.Time
		} else {
			w.Keys = append(w.Keys, WatchedKey{Sum: numbers.Due, AwaitedUntil: numbers.Time})
		}
	}
	return w
}

// withUnknownEnds returns a copy for a task whose partition has other offsets, as after a rescale or a move to another cluster.
func (p Promises) withUnknownEnds() Promises {
	reads := p.FirstReads()
	for _, f := range reads {
		for i := range f.Misses {
			f.Misses[i].Horizon.End = UnknownEnd
		}
	}
	return p.WithFirstReads(reads)
}

func (p Promise) isOfMisses() bool { return p.Topic == missesEntry }
func (p Promise) isOfWatch() bool  { return p.Topic == watchEntry }

// withFewerMisses returns a copy for a checkpoint that is too large, in which the longest lists of misses are shorter by one.
func (p Promises) withFewerMisses() Promises {
	reads := p.FirstReads()
	longest := 0
	for _, f := range reads {
		longest = max(longest, len(f.Misses))
	}
	if longest <= 1 {
		return slices.DeleteFunc(slices.Clone(p), Promise.isOfMisses)
	}
	for i := range reads {
		reads[i].Misses = reads[i].Misses.mergedTo(longest - 1)
	}
	return p.WithFirstReads(reads)
}
