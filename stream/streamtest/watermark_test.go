package streamtest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestWatermarkNamesTheSlowestPartition(t *testing.T) {
	top := topology.New()
	spread := top.From(lines).Repartition("spread")
	words := spread.GroupBy("words", func(line string) string { return line })
	words.Window(topology.Tumbling(time.Minute).Grace(0)).Count("n")
	d := streamtest.New(t, top, streamtest.Partitions(3))
	in := d.Input(lines)
	expect := func(when string, want streamtest.Watermark) {
		t.Helper()
		if got := d.Watermark("n"); !got.Time.Equal(want.Time) || got.Topic != want.Topic || got.Partition != want.Partition {
			t.Errorf("%s: got %+v, want %+v", when, got, want)
		}
	}
	in.Partition(0).Send("a", "word", at(100))
	in.Partition(2).Send("a", "word", at(70))
	expect("while a partition is empty", streamtest.Watermark{Topic: lines.Name, Partition: 1})
	in.Partition(1).Send("a", "word", at(80))
	expect("when all have records", streamtest.Watermark{Time: at(70), Topic: lines.Name, Partition: 2})

	for second := range 4 {
		d.Advance(15 * time.Second)
		in.Partition(0).Send("a", "word", at(100+second))
		in.Partition(1).Send("a", "word", at(80))
	}
	expect("when the slowest is idle", streamtest.Watermark{Time: at(80), Topic: lines.Name, Partition: 1})
	for range 4 {
		d.Advance(15 * time.Second)
	}
	expect("when all are idle", streamtest.Watermark{Time: at(103)})

	in.Partition(1).Send("a", "word", at(59))
	want := []streamtest.LateRecord{{Partition: 1, Offset: 5, Time: at(59).UTC(), MissingGrace: 20*time.Second + time.Millisecond}}
	if got := d.Late("n"); !slices.Equal(got, want) {
		t.Errorf("late records: got %v, want %v", got, want)
	}
}

func TestRecordsAfterTheirTurnAreCounted(t *testing.T) {
	top := topology.New()
	rows := top.From(rowsTopic).ToTable("rows")
	top.From(eventsTopic).JoinTable(rows, func(v, _ string) string { return v }).To(resultsTopic)
	s := newScenario(t, top, streamtest.Partitions(2))
	s.events.Send("a", "order", atSecond(10))
	s.Driver.Input(rowsTopic).Send("a", "row", atSecond(5))
	if rows, events := s.OutOfOrder(rowsTopic.Name), s.OutOfOrder(eventsTopic.Name); rows != 1 || events != 0 {
		t.Errorf("%d rows and %d events are out of order, want 1 and 0", rows, events)
	}
}
