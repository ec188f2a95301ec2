//go:build linux

package main

import (
	"maps"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
)

// The comparison notices what is missing, twice, or wrong, and accepts what is reported.
func TestComparisonNoticesWrongOutput(t *testing.T) {
	at := client.Partition{Topic: "orders"}
	input := []order{{at, 0, 1, "a", "o-1 5"}, {at, 1, 2, "a", "o-2 7"}, {at, 2, 70_000, "b", "o-3 many"}}
	right := func() results { return batch(input, nil) }
	want := results{
		"joined: o-1 5 region-of-a": 1, "joined: o-2 7 region-of-a": 1, "dead: o-3 many": 1, "totals: a": 12, "minutes: a at 00:00:00": 12,
		"labeled: o-1 5 region-of-a": 1, "labeled: o-2 7 region-of-a": 1, "stored: o-1 5 region-of-a": 1, "stored: o-2 7 region-of-a": 1,
	}
	if r := right(); !maps.Equal(r, want) {
		t.Fatalf("the batch gives %v", r)
	}
	for name, spoil := range map[string]func(results){
		"missing":      func(r results) { delete(r, "joined: o-1 5 region-of-a") },
		"twice":        func(r results) { r["joined: o-1 5 region-of-a"]++ },
		"wrong sum":    func(r results) { r["totals: a"]++ },
		"wrong window": func(r results) { r["minutes: a at 00:01:00"] = 5 },
		"dead letter":  func(r results) { r["dead: o-1 5"]++ },
	} {
		got := right()
		spoil(got)
		if lines := got.differences(right()); len(lines) != 1 {
			t.Errorf("%s: %s", name, strings.Join(lines, "; "))
		}
	}
	if r := batch(input, []lost{{at, 1, 1}}); r["totals: a"] != 5 || r["joined: o-2 7 region-of-a"] != 0 {
		t.Errorf("with a loss the batch gives %v", r)
	}
}
