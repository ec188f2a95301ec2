package checkpoint

import (
	"cmp"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Timeline records how far event time had come at which offset of an input partition. Once retention has deleted the
// oldest records, it tells which windows they belonged to.
//
// Suppose that it has the points (100, 3:20) and (200, 4:50), and that the partition now begins at offset 130. No deleted
// record is later than 4:50, so the hours from 5:00 on can be recomputed. Fewer points make that bound later, but never wrong.
//
// The timeline outlives a reset or a restore, so it can extend beyond the committed offset. The program may assign other times
// when it reads those records again, and the new times then replace the old ones.
//
// Unlike the other parts of a checkpoint, a timeline is modified in place. Call [Timeline.Clone] first.
type Timeline struct {
	// Points is sorted by offset and by time. No record that the app has read before a point's Offset is later than its Time,
	// apart from those in Ahead.
	Points []Point `cbor:"1,keyasint,omitzero"`
	// Ahead has the records that are later than the partition time, for example because of a wrong clock. It is sorted by time.
	// Such a record counts once event time has reached it, so one from the year 2099 doesn't make all windows incomplete.
	Ahead []Point `cbor:"2,keyasint,omitzero"`
	// First is the first offset that the app has read, or -1 if a move to another cluster has renumbered it.
	First int64 `cbor:"3,keyasint,omitzero" unit:"offset"`
	// Gap describes the records that a rebuild, or an app that was reset, has had to do without. It is also set in the repartition
	// topics downstream of them.
	Gap Gap `cbor:"4,keyasint,omitzero"`
	// Former continues Points for the records that the app has yet to read again. See [Timeline.ResumeAt].
	Former []Point `cbor:"5,keyasint,omitzero"`
	// NeededUntil is set if a reset has needed no consent only because compaction hadn't removed any record before this offset yet.
	// It is -1 in a copy of the partition, whose new offsets hide what compaction has removed.
	NeededUntil int64 `cbor:"6,keyasint,omitzero" unit:"offset"`
}

// Point is an offset with an event time.
type Point struct {
	_      struct{} `cbor:",toarray"`
	Offset int64    `unit:"offset"`
	Time   int64    `unit:"time"`
}

// Gap describes deleted records.
type Gap struct {
	Kind GapKind `cbor:"1,keyasint,omitzero"`
	// Until is the latest event time among them, or plan.NoTime.
	Until int64 `cbor:"2,keyasint,omitzero" unit:"time"`
	// Unknown is nonzero if the timeline doesn't cover all of them. It is the wall time at which they were found missing. The
	// next record's time will then raise Until, but no further than that.
	Unknown int64 `cbor:"3,keyasint,omitzero" unit:"time"`
}

// GapKind says where records are missing.
type GapKind uint8

// The kinds of gap, from least to most harmful.
const (
	NoGap GapKind = iota
	// BeforeFirst means that the records were deleted before the app began, so none of its results has ever included them.
	BeforeFirst
	// AtStart means that the partition has lost its beginning.
	AtStart
	// Midway means that retention has overtaken a reader that had already begun.
	Midway
)

// With returns the gap that covers both. A gap of the kind BeforeFirst adds nothing to a more harmful one.
func (g Gap) With(other Gap) Gap {
	if g.Kind > other.Kind {
		return other.With(g)
	}
	if g.Kind <= BeforeFirst && g.Kind != other.Kind {
		return other
	}
	return Gap{Kind: max(g.Kind, other.Kind), Until: max(g.Until, other.Until), Unknown: max(g.Unknown, other.Unknown)}
}

const (
	// mostPoints and mostAhead limit a timeline to about 400 bytes.
	mostPoints, mostAhead = 40, 4
	// finestShare keeps most records from adding a point. The newest point covers this share of the median point's age.
	finestShare = 512
	// farAhead is how many milliseconds the points may stay ahead of the partition time. Later records move to Ahead.
	farAhead = 24 * 3600 * 1000
)

// Timeline returns a copy of the commit's timeline. Leat 0.2 kept none, so all records that it has read count as being from
// the partition time at its last commit.
func (c Commit) Timeline() Timeline {
	t := c.Checkpoint.Timeline.Clone()
	provenance := c.Checkpoint.Provenance
	read := Point{Offset: *cmp.Or(provenance.Offset, &c.Offset), Time: cmp.Or(provenance.LostUntil, plan.NoTime)}
	if clock := c.Checkpoint.Input.Clock; clock != nil {
		read.Time = max(read.Time, clock.Time.Time)
	}
	hasRead := read.Offset > 0 || provenance.Cut
	if len(t.Points)+len(t.Former) == 0 && hasRead && read.Time != plan.NoTime {
		t.Points = []Point{read}
		t.First = -1
	}
	return t
}

// LacksTimeline reports whether a release before 0.3 has read the partition last, so that [Commit.Timeline] has to estimate.
func (c Commit) LacksTimeline() bool {
	stored := &c.Checkpoint.Timeline
	return c.Checkpoint.Task.Commits > 0 && len(stored.Points)+len(stored.Former) == 0 && len(c.Timeline().Points) > 0
}

// TopicTime returns the greatest time in the timelines of a topic's commits.
func TopicTime(commits []Commit) (time int64) {
	for i := range commits {
		time = max(time, commits[i].Checkpoint.Timeline.End().Time)
	}
	return time
}

// Clone returns a copy that shares no memory.
func (t Timeline) Clone() Timeline {
	t.Points = slices.Clone(t.Points)
	t.Ahead = slices.Clone(t.Ahead)
	t.Former = slices.Clone(t.Former)
	return t
}

// End returns the offset after the last record that the app has ever read, and the time there.
func (t *Timeline) End() Point { return last(t.allPoints()) }

// allPoints returns Points and Former as one sorted list.
func (t *Timeline) allPoints() []Point {
	points := slices.Clone(t.Points)
	for _, p := range t.Former {
		p.Time = max(p.Time, last(points).Time)
		points = append(points, p)
	}
	return points
}

func last(points []Point) Point {
	if len(points) == 0 {
		return Point{Time: plan.NoTime}
	}
	return points[len(points)-1]
}

// covering returns the index of the first point that covers all records before an offset, or len(points).
func covering(points []Point, offset int64) int {
	i, _ := slices.BinarySearchFunc(points, offset, func(p Point, offset int64) int { return cmp.Compare(p.Offset, offset) })
	return i
}

// Before describes the records before an offset. reached is how far event time has come in the whole topic.
func (t *Timeline) Before(offset, reached int64) Gap {
	points := t.allPoints()
	if len(points) == 0 {
		return Gap{Kind: BeforeFirst, Until: plan.NoTime}
	}
	gap := Gap{Kind: AtStart, Until: points[min(covering(points, offset), len(points)-1)].Time}
	if offset <= t.First {
		gap.Kind = BeforeFirst
	}
	for _, record := range t.Ahead {
		if record.Offset < offset && record.Time <= reached {
			gap.Until = max(gap.Until, record.Time)
		}
	}
	return gap
}

// Passed returns a time that the records before an offset are known to have reached, or plan.NoTime.
func (t *Timeline) Passed(offset int64) int64 {
	return last(t.Points[:covering(t.Points, offset+1)]).Time
}

// ResumeAt prepares for a reader that continues at an offset. The points beyond that offset move to Former.
func (t *Timeline) ResumeAt(offset int64) {
	points := t.allPoints()
	i := covering(points, offset+1)
	if offset <= t.First {
		i = 0
	}
	t.Points = append([]Point(nil), points[:i]...)
	t.Former = append([]Point(nil), points[i:]...)
	hasPoint := i > 0 && points[i-1].Offset == offset
	if len(t.Former) > 0 && offset > t.First && !hasPoint {
		t.Points = append(t.Points, Point{Offset: offset, Time: t.Former[0].Time})
	}
}

// Note adds a record, given the partition time after it. Records must be noted in offset order, but may be noted again.
func (t *Timeline) Note(offset, partitionTime int64) {
	t.dropFormer(offset)
	if end := last(t.Points); offset >= end.Offset && partitionTime != plan.NoTime && end.Time-partitionTime > farAhead {
		t.lowerTo(partitionTime)
	}
	n := len(t.Points)
	end := last(t.Points)
	next := Point{Offset: offset + 1, Time: max(end.Time, partitionTime)}
	switch {
	case n == 0:
		t.First = offset
		t.Points = []Point{next}
	case offset < end.Offset: // a restarted task fills its sorter again
		t.raise(Point{Offset: offset, Time: partitionTime})
	case next.Time == end.Time, n > 1 && next.Time-t.Points[n-2].Time <= (next.Time-t.Points[n/2].Time)/finestShare:
		t.Points[n-1] = next
	default:
		t.Points[n-1].Offset = offset // include any transaction markers in between
		t.Points = append(t.Points, next)
		t.thin()
	}
	for len(t.Ahead) > 0 && t.Ahead[0].Time <= partitionTime {
		t.raise(t.Ahead[0])
		t.Ahead = t.Ahead[1:]
	}
}

// dropFormer removes what an earlier run has noted about the record at an offset.
func (t *Timeline) dropFormer(offset int64) {
	if len(t.Former) == 0 {
		return
	}
	t.Ahead = slices.DeleteFunc(t.Ahead, func(record Point) bool { return record.Offset == offset })
	t.Former = t.Former[covering(t.Former, offset+2):]
	if len(t.Former) == 0 {
		t.Former = nil
	}
}

// lowerTo moves the times beyond the partition time to Ahead. Suppose that a record from next month has been deleted, and the app
// is then reset. That record can't be read again, but it must not hide the times of the records that follow.
func (t *Timeline) lowerTo(partitionTime int64) {
	var covered int64
	for i, p := range t.Points {
		if p.Time > partitionTime {
			t.NoteAhead(Point{Offset: min(covered, p.Offset-1), Time: p.Time}, partitionTime)
			t.Points[i].Time = partitionTime
		}
		covered = p.Offset
	}
}

// raise makes the points account for a record.
func (t *Timeline) raise(record Point) {
	for i := covering(t.Points, record.Offset+1); i < len(t.Points) && t.Points[i].Time < record.Time; i++ {
		t.Points[i].Time = record.Time
	}
}

// NoteAhead adds that a noted record has a time beyond the partition time.
func (t *Timeline) NoteAhead(record Point, partitionTime int64) {
	i, _ := slices.BinarySearchFunc(t.Ahead, record, func(a, b Point) int { return cmp.Compare(a.Time, b.Time) })
	t.Ahead = slices.Insert(t.Ahead, i, record)
	if len(t.Ahead) > mostAhead {
		t.mergeAhead(partitionTime)
	}
}

// mergeAhead merges the two records in Ahead whose times are closest for their distance.
func (t *Timeline) mergeAhead(partitionTime int64) {
	i := cheapest(1, len(t.Ahead), func(i int) float64 {
		return float64(t.Ahead[i].Time-t.Ahead[i-1].Time) / float64(t.Ahead[i].Time-partitionTime)
	})
	t.Ahead[i].Offset = min(t.Ahead[i].Offset, t.Ahead[i-1].Offset)
	t.Ahead = slices.Delete(t.Ahead, i-1, i)
}

// shortest returns a timeline with one point, and at most one record in Ahead.
func (t Timeline) shortest() Timeline {
	short := Timeline{Points: []Point{t.End()}, Ahead: slices.Clone(t.Ahead), Gap: t.Gap, NeededUntil: t.NeededUntil}
	for len(short.Ahead) > 1 {
		short.mergeAhead(t.End().Time)
	}
	return short
}

// thin removes surplus points other than the first and the last. It keeps the points before a pause, which a quiet partition needs,
// and more of the recent ones, in case a topic loses most of its records at once.
func (t *Timeline) thin() {
	for len(t.Points) > mostPoints {
		newest := last(t.Points).Time
		i := cheapest(1, len(t.Points)-1, func(i int) float64 {
			return float64(t.Points[i+1].Time-t.Points[i-1].Time) / math.Sqrt(float64(newest-t.Points[i].Time+1))
		})
		t.Points = slices.Delete(t.Points, i, i+1)
	}
}

// cheapest returns the first index in [from, to) that has the least cost.
func cheapest(from, to int, cost func(i int) float64) int {
	best := from
	least := math.Inf(1)
	for i := from; i < to; i++ {
		if c := cost(i); c < least {
			best = i
			least = c
		}
	}
	return best
}

// Forget removes the points that are no longer needed, now that the partition begins at an offset.
func (t *Timeline) Forget(start int64) {
	if len(t.Points) > 1 && t.Points[1].Offset <= start {
		t.Points = slices.Delete(t.Points, 0, covering(t.Points, start+1)-1)
	}
}

// translate returns the timeline for a copy of the partition.
func (t Timeline) translate(partition int32, to Copy) Timeline {
	copied := Timeline{Points: translatePoints(t.Points, partition, to), Former: translatePoints(t.Former, partition, to), Gap: t.Gap}
	if len(copied.Points)+len(copied.Former) > 0 {
		copied.First = -1
	}
	if t.NeededUntil > 0 {
		copied.NeededUntil = -1
	}
	for _, record := range t.Ahead {
		record.Offset = to.Offset(partition, record.Offset+1) - 1
		copied.Ahead = append(copied.Ahead, record)
	}
	return copied
}

// translatePoints keeps the last point, and the others if their offsets are exact. A point whose records are all left behind
// doesn't tell whether later ones are too, and a mirror's offsets are exact only for unread records.
func translatePoints(points []Point, partition int32, to Copy) (copied []Point) {
	for i, p := range points {
		p.Offset = to.Offset(partition, p.Offset)
		isExact := p.Offset > 0 && !to.Mirrored
		if isExact || i == len(points)-1 {
			copied = append(copied, p)
		}
	}
	return copied
}
