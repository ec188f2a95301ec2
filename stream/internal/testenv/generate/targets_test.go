package generate

import (
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// Few arbitrary programs have a lagging partition at a cutover, so these cases aim at that.
func TestTargetPrograms(t *testing.T) {
	slow.Extra(t)
	checkSeeds(t, withTargets, slow.Rounds[uint64](8, 100))
}

// withTargets returns a case that adds or rebuilds an order-dependent aggregation in the middle of a backlog.
func withTargets(seed uint64) Case {
	random := rand.New(rand.NewPCG(seed, 67))
	c := Case{Partitions: 2 + random.Int32N(3), Tail: 100, Pace: schedule.Backlog, Schedule: 1 + seed}
	add := func(s model.Step, in ...int) int {
		s.In = in
		s.Salt = random.IntN(1000)
		c.Program = append(c.Program, s)
		return len(c.Program) - 1
	}

	sources := []int{add(model.Step{Op: model.From}), add(model.Step{Op: model.From})}
	for _, source := range sources {
		add(model.Step{Op: model.To}, source)
	}
	stream := sources[0]
	switch random.IntN(5) {
	case 1:
		stream = add(model.Step{Op: model.Merge}, sources...)
	case 2:
		stream = add(model.Step{Op: model.JoinTable}, stream, add(model.Step{Op: model.ToTable}, sources[1]))
	case 3: // one task merges an input topic with a repartition topic
		stream = add(model.Step{Op: model.Merge}, add(model.Step{Op: model.Repartition}, stream), sources[1])
	case 4:
		stream = add(model.Step{Op: model.Repartition}, stream)
		stream = add(model.Step{Op: model.JoinTable}, stream, add(model.Step{Op: model.ToTable}, sources[1]))
	}
	group := add(model.Step{Op: []model.Op{model.GroupBy, model.GroupBy, model.GroupByKey}[random.IntN(3)]}, stream)
	add(model.Step{Op: model.To}, stream)
	size := 5 + random.Int64N(40)
	if random.IntN(3) > 0 { // this store is kept, and must receive the records before the targets exactly once
		sum := model.Step{Op: model.Aggregate, Fold: model.Sum}
		if random.IntN(2) == 0 {
			sum.Windows = model.Windows{Kind: model.Hopping, Size: size, Advance: size, OnClose: true}
		}
		add(model.Step{Op: model.To}, add(sum, group))
	}

	chain := model.Step{Op: model.Aggregate, Fold: model.Chain}
	chain.Windows = model.Windows{Kind: model.Hopping, Size: size, Advance: size, OnClose: random.IntN(2) == 0}
	if random.IntN(3) == 0 {
		c.Raises = 1 + seed
	} else {
		chain.How.Added = true
	}
	add(model.Step{Op: model.To}, add(chain, group))

	time := int64(1000)
	for i := range int64(30) {
		time += random.Int64N(4)
		key := string(rune('a' + random.IntN(6)))
		c.Input = append(c.Input, model.Event{Source: sources[random.IntN(2)], Key: key, Value: "v" + model.Text(i), Time: time})
	}
	return c
}
