package generate

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

func TestSlowRowPrograms(t *testing.T) { checkSeeds(t, WithSlowRows, slow.Rounds[uint64](10, 60)) }

// The filter fails on one of the record's values, and skips it. The other value misses.
func TestMissWaitsAlthoughAnotherValueOfItsRecordFails(t *testing.T) {
	check(t, Case{
		Partitions: 1, Tail: 8000, Pace: schedule.Timed,
		Program: model.Program{
			0: {Op: "From", Salt: 336},
			1: {Op: "FlatMapValues", In: []int{0}, Salt: 365},
			2: {Op: "Filter", In: []int{1}, Salt: 609, Fails: true},
			3: {Op: "From", Salt: 500, How: model.How{Delay: 1000}},
			4: {Op: "GroupByKey", In: []int{3}, Salt: 724},
			5: {Op: "Aggregate", In: []int{4}, Salt: 319, Fold: "Chain"},
			6: {Op: "JoinTable", In: []int{2, 5}, Salt: 23},
			7: {Op: "To", In: []int{6}, Salt: 99},
		},
		Input: []model.Event{
			{Source: 3, Key: "k19", Value: "v42", Time: 1210},
			{Key: "k19", Value: "v44", Time: 1260},
		},
	})
}
