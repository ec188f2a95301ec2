package checkpoint

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/plan"
)

const hour = int64(time.Hour / time.Millisecond)

func TestTimelineNeverUnderstatesATime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var timeline Timeline
		var times []int64
		now, start := int64(noon), int64(0)
		for offset := range int64(rapid.IntRange(1, 300).Draw(t, "records")) {
			eventTime := now + rapid.Int64Range(-hour, 3*hour).Draw(t, "step")
			times = append(times, eventTime)
			hasWrongClock := eventTime > now+2*hour
			if !hasWrongClock {
				now = max(now, eventTime)
			}
			timeline.Note(offset, now)
			if hasWrongClock {
				timeline.NoteAhead(Point{Offset: offset, Time: eventTime}, now)
			}
			start = min(offset, start+rapid.Int64Range(0, 1).Draw(t, "deleted"))
			timeline.Forget(start)
		}
		for offset := start + 1; offset <= int64(len(times)); offset++ {
			if got, want := timeline.Before(offset, now+3*hour).Until, slices.Max(times[:offset]); got < want {
				t.Fatalf("the records before offset %d reach %d, but the timeline says %d", offset, want, got)
			}
		}
	})
}

func TestTimelineStaysSmallAndTight(t *testing.T) {
	const perHour, retainedHours = 60, 7 * 24
	timeOf := func(offset int64) int64 { return noon + offset*hour/perHour }
	var timeline Timeline
	timeline.Note(0, 0)
	timeline.NoteAhead(Point{Time: timeOf(1e9)}, 0)
	var worst int64
	for offset := int64(1); offset < 90*24*perHour; offset++ {
		timeline.Note(offset, timeOf(offset))
		if start := offset - retainedHours*perHour; start > 0 {
			timeline.Forget(start)
			worst = max(worst, timeline.Before(start, timeOf(offset)).Until-timeOf(start))
		}
	}
	if worst > retainedHours*hour/10 {
		t.Errorf("the timeline gives up %d of %d retained hours", worst/hour, retainedHours)
	}
	if size := len(encode(t, Checkpoint{Timeline: timeline})); size > 550 {
		t.Errorf("the timeline takes %d bytes", size)
	}
}

func TestTimelineOfAQuietPartition(t *testing.T) {
	var timeline Timeline
	timeline.Note(10, noon) // followed by a transaction marker
	for offset := int64(12); offset < 1000; offset++ {
		timeline.Note(offset, noon+47*hour+offset*1000)
	}
	for offset, want := range map[int64]Gap{10: {Kind: BeforeFirst, Until: noon}, 12: {Kind: AtStart, Until: noon}} {
		if got := timeline.Before(offset, plan.NoTime); got != want {
			t.Errorf("before offset %d: got %+v, want %+v", offset, got, want)
		}
	}
}

// Leat 0.2 stored no timeline.
func TestCommitWithoutATimeline(t *testing.T) {
	old := Checkpoint{TopicID: [16]byte{1, 15: 16}, Input: Input{Clock: &Clock{}}}
	old.Input.Clock.Time.Time = noon
	if got := new(Commit{Offset: 9, Checkpoint: old}.Timeline()).Before(3, noon); got != (Gap{Kind: AtStart, Until: noon}) {
		t.Errorf("after a commit of 0.2: got %+v, want its partition time", got)
	}
}

func TestRereadingReplacesTheTimes(t *testing.T) {
	const records, wrong = 100, 50
	const nextMonth = noon + 30*24*hour
	timeOf := func(offset int64) int64 { return noon + offset*hour }
	for name, start := range map[string]int64{"all records": 0, "from before the wrong one": 20, "from after the wrong one": 60} {
		t.Run(name, func(t *testing.T) {
			var timeline Timeline
			for offset := range int64(wrong) {
				timeline.Note(offset, timeOf(offset))
			}
			for offset := int64(wrong); offset < records; offset++ {
				timeline.Note(offset, nextMonth)
			}
			timeline.ResumeAt(start)
			for offset := start; offset < records; offset++ {
				if got := timeline.Before(records, noon).Until; got != nextMonth {
					t.Fatalf("at offset %d, the records that weren't read again reach %d", offset, got)
				}
				timeline.Note(offset, timeOf(offset))
				stored, err := Decode(encode(t, Checkpoint{Timeline: timeline}))
				if err != nil {
					t.Fatal(err)
				}
				timeline = stored.Timeline
			}
			if got := timeline.Before(80, timeline.End().Time).Until; got < timeOf(79) || got > timeOf(85) {
				t.Errorf("the first 80 records reach hour %d", (got-noon)/hour)
			}
			if got := timeline.Before(80, nextMonth).Until; (got == nextMonth) != (start > wrong) {
				t.Errorf("a month later, the first 80 records reach hour %d", (got-noon)/hour)
			}
		})
	}
}

func TestGapsCombineInEitherOrder(t *testing.T) {
	gaps := []Gap{{}, {Kind: BeforeFirst, Until: 9}, {Kind: BeforeFirst, Until: 7}, {Kind: AtStart, Until: 5}, {Kind: Midway, Until: 3}}
	for _, a := range gaps {
		for _, b := range gaps {
			if got := a.With(b); got != b.With(a) || got.Kind != max(a.Kind, b.Kind) {
				t.Errorf("%v with %v is %v, but %v in the other order", a, b, got, b.With(a))
			}
		}
	}
}

func TestShortestTimelineCoversTheRecordsAhead(t *testing.T) {
	full := Timeline{Points: []Point{{Offset: 5, Time: 10}, {Offset: 9, Time: 20}}, Ahead: []Point{{Offset: 2, Time: 30}, {Offset: 7, Time: 40}}}
	if got := new(full.shortest()).Before(3, 50).Until; got < 30 {
		t.Errorf("the gap ends at %d, before the record at offset 2", got)
	}
}
