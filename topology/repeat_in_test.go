package topology_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	levelSizes = map[string]time.Duration{"minutes": time.Minute, "hours": time.Hour, "days": 24 * time.Hour}
	firstDay   = time.Date(2026, 5, 4, 0, 0, 0, 0, time.UTC)
)

func levelTopic(level string) topology.Topic[topology.WindowedKey[string], int64] {
	return topology.NewTopic(level, serde.Windowed(serde.String, levelSizes[level]), serde.Int64)
}

func TestRepeatInCountsLateRecordsInOpenWindows(t *testing.T) {
	slow.Extra(t)
	const grace = 10 * time.Minute
	top := topology.New()
	everyStepCounts := topology.TimeGuards(0, 0) // the records are 25 minutes apart, and each of them decides what is late
	byPage := top.From(in, everyStepCounts).GroupBy("by-page", topology.Identity)
	minutes := byPage.Window(topology.Tumbling(time.Minute).Grace(grace)).Count("minutes", topology.OnWindowClose())
	hours := minutes.RepeatIn("hours", topology.Tumbling(time.Hour))
	minutes.To(levelTopic("minutes"))
	hours.To(levelTopic("hours"))
	hours.RepeatIn("days", topology.Tumbling(24*time.Hour)).To(levelTopic("days"))

	d := streamtest.New(t, top, streamtest.Partitions(3))
	random := rand.New(rand.NewPCG(1, 2))
	want := map[string]int64{}
	late := map[string]int{}
	var newest time.Time
	for i := range 120 {
		at := firstDay.Add(time.Duration(i) * 25 * time.Minute)
		if i%3 == 2 {
			at = at.Add(-time.Duration(random.IntN(120)) * time.Minute)
		}
		if at.After(newest) {
			newest = at
		}
		for partition := range int32(3) {
			page := fmt.Sprint("/", random.IntN(4))
			d.Input(in).Partition(partition).Send("visitor", page, at)
			for level, size := range levelSizes {
				if start := at.Truncate(size); start.Add(size + grace).After(newest) {
					want[fmt.Sprintln(level, page, start.UnixMilli())]++
				} else {
					late[level]++
				}
			}
		}
	}
	for partition := range int32(3) {
		d.Input(in).Partition(partition).Send("visitor", "/end", firstDay.AddDate(0, 0, 5))
	}
	got := map[string]int64{}
	for level := range levelSizes {
		for _, r := range d.Output(levelTopic(level)).Read() {
			got[fmt.Sprintln(level, r.Key.Key, r.Key.Start)] += r.Value
		}
		if n := len(d.Late(level)); n != late[level] {
			t.Errorf("%s reports %d late records, want %d", level, n, late[level])
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if late["minutes"] <= late["hours"] || late["hours"] <= late["days"] {
		t.Errorf("each level should save some records that the previous one drops, but the late records are %v", late)
	}
	d.CheckSchedules(6)
}

// Each deploy happens in the middle of an hour, after one record has missed its minute and while another minute is open.
func TestDeployOfRepeatIn(t *testing.T) {
	type table = topology.WindowedTable[string, int64]
	hour := topology.Tumbling(time.Hour)
	// Each record adds weight, which is also the minutes' version.
	program := func(weight int, addHours func(*table) *table) *topology.Topology {
		top := topology.New()
		minutes := top.From(in).GroupBy("by-page", topology.Identity).Window(topology.Tumbling(time.Minute).Grace(0)).
			Sum("minutes", func(string) int64 { return int64(weight) }, topology.OnWindowClose(), topology.Version(weight))
		minutes.To(levelTopic("minutes"))
		if addHours != nil {
			addHours(minutes).To(levelTopic("hours"))
		}
		return top
	}
	repeatIn := func(minutes *table) *table { return minutes.RepeatIn("hours", hour) }
	rewindow := func(minutes *table) *table {
		return minutes.Rewindow(hour).Sum("hours", topology.Identity, topology.OnWindowClose())
	}
	for name, c := range map[string]struct {
		before, after *topology.Topology
		want          int64
	}{
		"added":             {program(1, nil), program(1, repeatIn), 5},
		"replaces Rewindow": {program(1, rewindow), program(2, repeatIn), 10},
		"back to Rewindow":  {program(2, repeatIn), program(1, rewindow), 4},
		"inherits version":  {program(1, repeatIn), program(2, repeatIn), 10},
	} {
		t.Run(name, func(t *testing.T) {
			d := streamtest.New(t, c.before)
			send := func(minutes ...time.Duration) {
				for _, minute := range minutes {
					d.Input(in).Send("visitor", "/", firstDay.Add(minute*time.Minute))
				}
			}
			send(1, 30, 30, 5)
			if name == "replaces Rewindow" && d.Deploy(program(1, repeatIn)) == nil {
				t.Fatal("the deploy has kept the hours, which lack the open minute")
			}
			if err := d.Deploy(c.after); err != nil {
				t.Fatal(err)
			}
			send(40, 61)
			if got := d.Output(levelTopic("hours")).Read(); len(got) != 1 || got[0].Value != c.want {
				t.Errorf("got %v, want one hour with the sum %d", got, c.want)
			}
		})
	}
}

func TestMistakesOfRepeatIn(t *testing.T) {
	type table = topology.WindowedTable[string, int64]
	day := topology.Days(time.UTC)
	positive := func(n int64) bool { return n > 0 }
	for want, declare := range map[string]func(*table){
		"the aggregation's own table": func(minutes *table) { minutes.Filter(positive).RepeatIn("days", day) },
		"raise this version too":      func(minutes *table) { minutes.RepeatIn("days", day, topology.Version(2)) },
		"not negative":                func(minutes *table) { minutes.RepeatIn("days", day.Grace(-time.Second)) },
		"":                            func(minutes *table) { minutes.RepeatIn("days", day, topology.Version(3)).Filter(positive) },
	} {
		top := topology.New()
		declare(top.From(in).GroupByKey().Window(topology.Tumbling(time.Minute)).
			Count("minutes", topology.Version(3), topology.Retention(time.Hour), topology.Formerly("counts")))
		if _, err := top.Build(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
