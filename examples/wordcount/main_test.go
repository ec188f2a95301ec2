package main

import (
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
)

func TestCountWords(t *testing.T) {
	d := streamtest.New(t, countWords())
	d.SourceInput[string, string]("lines").Send("", "To be or not to be", time.Now())
	got := map[string]int64{}
	for _, r := range d.Output(counts).Read() {
		got[r.Key] = r.Value
	}
	if want := map[string]int64{"to": 2, "be": 2, "or": 1, "not": 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
