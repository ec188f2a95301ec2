package streamtest_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

// If records arrive within the idle time, pauses change only when results appear. The batch gets the same records
// at once, and then one that closes all windows.
func TestIdleWindowsAgainstBatch(t *testing.T) {
	slow.Extra(t)
	const s = time.Second
	for _, w := range []topology.Windows{
		topology.Tumbling(20 * s).Grace(0), topology.Hopping(20*s, 5*s).Grace(0), topology.Session(8 * s).Grace(0), topology.Sliding(8 * s).Grace(0), topology.Days(time.UTC).Grace(0),
	} {
		w = w.Grace(2 * s)
		trials(t, w.String(), countWindows(w, topology.OnWindowClose(), topology.WallClock(5*s)), func(t *testing.T, r trial) {
			batch := streamtest.New(t, countWindows(w, topology.OnWindowClose()))
			in, batchIn := r.Driver.Input(lines), batch.Input(lines)
			for range 60 {
				key := fmt.Sprint(r.IntN(3))
				at := r.Now().Add(-time.Duration(r.IntN(5)) * s)
				in.Send(key, "", at)
				batchIn.Send(key, "", at)
				if r.IntN(3) == 0 {
					r.Commit()
					r.Advance(time.Duration(r.IntN(30)) * s)
				}
				r.disturb()
			}
			for range 2 {
				r.Commit()
				r.Advance(48 * time.Hour)
				r.Restart()
			}
			batchIn.Send("last", "", r.Now())
			if got, want := finalCounts(r.Driver), finalCounts(batch); !maps.Equal(got, want) {
				t.Errorf("got %v\nwant %v", got, want)
			}
		})
	}
}

func TestWaitingRecordsAreNotIdleness(t *testing.T) {
	top := topology.New()
	words := top.From(lines).GroupBy("words", func(line string) string { return line })
	words.Window(topology.Tumbling(time.Minute).Grace(0)).Count("n", topology.OnWindowClose(), topology.WallClock(time.Second)).To(windowCounts)
	d := streamtest.New(t, top, streamtest.Partitions(3), streamtest.StartAt(epoch), streamtest.ManualCommit())
	in := d.Input(lines)
	in.Send("a", "word", at(1))
	d.Commit()
	in.Send("b", "word", at(2)) // waits in front of the repartition topic
	for range 2 {
		d.Advance(time.Hour)
		d.Commit()
	}
	if got := d.Output(windowCounts).Read(); len(got) != 1 || got[0].Value != 2 {
		t.Errorf("results %v, want one count of 2", got)
	}
}

func TestPoliciesCoverResultsOfTheClock(t *testing.T) {
	top := topology.New(topology.OnError(topology.Retry(2, time.Second).Then(topology.DeadLetter("failed"))))
	minutes := top.From(lines).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0))
	attempts := 0
	minutes.Count("n", topology.OnWindowClose(), topology.WallClock(time.Second)).Stream().MapValuesRecord(func(*topology.Record[topology.WindowedKey[string], int64]) (int64, error) {
		attempts++
		return 0, errors.New("unavailable")
	}, topology.Named("report")).To(windowCounts)
	d := streamtest.New(t, top, streamtest.StartAt(epoch))
	d.Input(lines).Send("a", "", at(1))
	for range 3 {
		d.Advance(time.Hour)
	}
	if letters := d.Dropped("report", "dead-letter"); attempts != 2 || letters != 1 {
		t.Errorf("%d attempts and %d dead letters, want 2 and 1", attempts, letters)
	}
}
