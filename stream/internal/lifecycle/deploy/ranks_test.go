package deploy

import (
	"maps"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestDeploysKeepRanks(t *testing.T) {
	program := func(names string) (ranks []plan.Rank) {
		for i, name := range strings.Fields(names) {
			ranks = append(ranks, plan.Rank{Name: name, Number: int32(i), Rank: plan.FirstRank(int32(i))})
		}
		return ranks
	}
	var ranks []plan.Rank
	for _, deploy := range []struct {
		names string
		want  map[string]int32
	}{
		{"prices orders", map[string]int32{"prices": 1024, "orders": 2048}},
		{"rates prices orders timer", map[string]int32{"rates": 512, "prices": 1024, "orders": 2048, "timer": 3072}},
		{"prices a b c orders", map[string]int32{"prices": 1024, "a": 1280, "b": 1536, "c": 1792, "orders": 2048}},
		{"orders prices", map[string]int32{"orders": 2048, "prices": 3072}}, // the order of the program wins
	} {
		ranks = keepRanks(program(deploy.names), ranks)
		got := map[string]int32{}
		d := &plan.Deployment{Ranks: ranks}
		for number, name := range strings.Fields(deploy.names) {
			got[name] = d.Rank(int32(number))
		}
		if !maps.Equal(got, deploy.want) {
			t.Fatalf("%s: got %v, want %v", deploy.names, got, deploy.want)
		}
	}

	names := "orders prices"
	for i := range 30 { // more than a gap has room for
		names = string(rune('A'+i)) + " " + names
		ranks = keepRanks(program(names), ranks)
		for j, r := range ranks {
			if r.Rank <= 0 || (j > 0 && r.Rank <= ranks[j-1].Rank) {
				t.Fatalf("the ranks are not in order: %v", ranks)
			}
		}
	}
}

func TestAdoptedTurnsUseTheAppsRanks(t *testing.T) {
	m := &manifest.Manifest{Ranks: []plan.Rank{{Number: 0, Rank: 512}}, Repartitions: []manifest.Topic{{Topic: "by-page"}}}
	s := &Succession{Change: NewChange(nil, m)}
	s.adoptTurns(plan.Turns{"by-page": {{Time: 5, Rank: plan.FirstRank(0), Offset: 7, Path: "\xff"}}})
	s.adoptTurns(nil) // a later rebuild doesn't read the topic
	want := plan.Turn{Time: 5, Rank: 512, Offset: 7}
	if got := m.RebuiltTurns.At("by-page", 0); got != want {
		t.Fatalf("the turn is %+v, want %+v", got, want)
	}

	passed := checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1, LatestTurn: want}}
	s.commits = Commits{"by-page": {{Checkpoint: passed}}}
	s.adoptTurns(nil)
	if len(m.RebuiltTurns) > 0 {
		t.Fatalf("the manifest keeps %v, although the app has reached these turns", m.RebuiltTurns)
	}
}
