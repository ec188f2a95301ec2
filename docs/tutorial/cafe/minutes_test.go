package main

import (
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestMinutes(t *testing.T) {
	top := topology.New()
	build(top)
	d := streamtest.New(t, top)

	nine := time.Date(2026, time.May, 4, 9, 0, 0, 0, time.UTC)
	sell := func(cups int, second time.Duration) {
		d.Input(sales).Send("latte", Sale{"harbor", cups}, nine.Add(second*time.Second))
	}
	sell(1, 20)   // 9:00:20
	sell(1, 65)   // 9:01:05
	sell(10, 50)  // 9:00:50 is out of order, but its minute is open until 9:01:10
	sell(1, 90)   // 9:01:30 closes the first minute
	sell(100, 55) // 9:00:55 is late

	got := map[string]int{}
	for _, r := range d.Output(cupsPerMinute).Read() {
		got[r.Key.StartTime().Format("15:04")] = r.Value
	}
	if want := map[string]int{"09:00": 11, "09:01": 2}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
