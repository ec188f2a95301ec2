package main

import (
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestCups(t *testing.T) {
	top := topology.New()
	build(top)
	d := streamtest.New(t, top)

	d.Input(sales).Send("latte", Sale{"harbor", 2}, time.Now())
	d.Input(sales).Send("tea", Sale{"park", 1}, time.Now())
	d.Crash()
	d.Input(sales).Send("tea", Sale{"harbor", 3}, time.Now())

	got := map[string]int{}
	for _, r := range d.Output(cups).Read() {
		got[r.Key] = r.Value
	}
	if want := map[string]int{"harbor": 5, "park": 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
