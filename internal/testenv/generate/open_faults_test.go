package generate

import (
	"os"
	"testing"

	"github.com/leatlog/leat/internal/testenv/model"
)

// This file has programs for which the engine is known to differ from the model. docs/limits.md describes each of them.
// Run them with LEAT_TEST_OPEN_FAULTS=1, and move a test to the others when its fault is fixed.

// Two records have the same time. Behind the second aggregation the engine has the updates 1, 1, 2, 1, and the model 1, 2, 2, 1.
// The seed was 2970317259.
func TestUpdatesBehindTwoRegroupingsAtTheSameTime(t *testing.T) {
	if os.Getenv("LEAT_TEST_OPEN_FAULTS") == "" {
		t.Skip("this fault is not fixed yet")
	}
	check(t, Case{
		Partitions: 3, Tail: 0, Uneven: false, Pace: 0, Schedule: 337566, Drains: false,
		Program: model.Program{
			0: {Op: "From", Salt: 395},
			1: {Op: "From", Salt: 704},
			2: {Op: "ToVersionedTable", In: []int{1}, Salt: 304},
			3: {Op: "Regroup", In: []int{2}, Salt: 730, Fold: "Count"},
			4: {Op: "Regroup", In: []int{3}, Salt: 725, Fold: "Count"},
			5: {Op: "Updates", In: []int{4}, Salt: 941},
			6: {Op: "To", In: []int{0}, Salt: 801, How: model.How{Added: true}},
			7: {Op: "To", In: []int{5}, Salt: 542},
		},
		Input: []model.Event{
			{Source: 1, Partition: 2, Key: "e", Value: "v0"},
			{Source: 1, Partition: 1, Key: "a", Value: "v13", Time: 27},
			{Source: 1, Partition: 2, Key: "e", Value: "v16", Time: 27},
		},
	})
}
