package expect

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

const minute = 60_000

func judgeOf(e plan.Expectation) *Judge {
	sub := plan.SubTopology{Sources: []plan.Source{{Name: "in", Operator: e.Operator}}, Expectations: []plan.Expectation{e}}
	return NewJudge(&plan.Physical{SubTopologies: []plan.SubTopology{sub}}, "app")
}

// verdict shows the judge one partition for each tally.
func verdict(j *Judge, now, committed, end int64, tallies ...checkpoint.Tally) string {
	s := progress.NewSnapshot(now)
	for _, tally := range tallies {
		s.Add("in", committed, checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1, Tallies: checkpoint.Tallies{tally}}}, end)
	}
	return strings.Join(j.Observe(s)["op"], "")
}

func TestSilenceWaitsForTheBacklogButNotForNewRecords(t *testing.T) {
	e := plan.Expectation{Operator: "op", Measure: plan.RecordsEvery, Period: 5 * time.Minute}
	j := judgeOf(e)
	tally := checkpoint.NewTally(e, 1).With(e, minute, plan.Count{Good: 1})
	addedPartition := checkpoint.NewTally(e, 60*minute)
	if got := verdict(j, 60*minute, 10, 100, tally) + verdict(j, 61*minute, 99, 200, tally); got != "" {
		t.Errorf("during the backlog: %s", got)
	}
	if got := verdict(j, 62*minute, 100, 300, tally, addedPartition); !strings.Contains(got, "RecordsEvery(5m0s), but the last record was 1h1m0s ago") {
		t.Errorf("after the backlog: %q", got)
	}
	if got := verdict(j, 63*minute, 300, 300, tally, checkpoint.Tally{}); got != "" {
		t.Errorf("while one task runs a program without the expectation: %s", got)
	}
}

func TestShares(t *testing.T) {
	e := plan.Expectation{Operator: "op", Measure: plan.MatchedAtLeast, Share: 0.9, Period: 5 * time.Minute}
	// A run has a number of commits in a partition, some minutes apart.
	type run struct{ partition, commits, minutes, good, all int64 }
	for _, c := range []struct {
		name, want string
		runs       []run
	}{
		{"too few records", "", []run{{0, 1, 1, 0, 19}}},
		{"chance", "", []run{{0, 1, 1, 17, 20}}},
		{"a narrow miss of many", "8,900 of the last 10,000 records matched (89%)", []run{{0, 1, 1, 8900, 10000}}},
		{"one small partition is bad", "", []run{{0, 1, 1, 1000, 1000}, {1, 1, 0, 0, 50}}},
		{"one record an hour", "0 of the last 20 records", []run{{0, 50, 60, 1, 1}, {0, 10, 60, 0, 1}, {1, 10, 60, 0, 1}}},
		{"recovery in another partition", "", []run{{0, 1, 1, 0, 1e6}, {1, 6, 1, 100, 100}}},
		{"recovery at one record an hour", "", []run{{0, 1, 1, 0, 1e6}, {0, 20, 60, 1, 1}}},
		{"a clock that goes back", "0 of the last 30 records", []run{{0, 3, -60, 0, 10}}},
	} {
		now := int64(1000 * minute)
		tallies := []checkpoint.Tally{checkpoint.NewTally(e, now), checkpoint.NewTally(e, now)}
		for _, r := range c.runs {
			for range r.commits {
				now += r.minutes * minute
				tallies[r.partition] = tallies[r.partition].With(e, now, plan.Count{Good: r.good, All: r.all})
			}
		}
		if got := verdict(judgeOf(e), now, 0, 0, tallies...); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		if slots := len(tallies[0].Slots); slots > plan.FewestRecords {
			t.Errorf("%s: the checkpoint has %d slots", c.name, slots)
		}
	}
}
