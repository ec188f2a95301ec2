package main

import (
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestMeasure(t *testing.T) {
	top, _ := measure()
	d := streamtest.New(t, top)
	in := d.Input(requests)
	minute := d.Now()
	for n := range 100 {
		in.Send("GET /", Request{Status: 200, Duration: time.Duration(n+1) * time.Millisecond}, minute)
	}
	in.Send("GET /", Request{Status: 503, Duration: time.Second}, minute.Add(time.Minute))

	stats := d.WindowStore("stats", serde.String, serde.JSON[Stats]())
	first, _ := stats.Get("GET /", minute)
	if r := newRow(topology.WindowedKey[string]{}, first); r.Requests != 100 || r.Errors != 0 || r.P99 < 98 || r.P99 > 100 {
		t.Errorf("first minute: %+v", r)
	}
	if second, _ := stats.Get("GET /", minute.Add(time.Minute)); second.Requests != 1 || second.Errors != 1 {
		t.Errorf("second minute: %+v", second)
	}
}
