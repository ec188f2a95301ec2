package generate

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// These are the arbitrary programs with a deploy, whose previous version gets stuck.
func TestStuckPrograms(t *testing.T) {
	slow.Extra(t)
	withDeploy := func(seed uint64) Case {
		repartitions := func(s model.Step) bool {
			return s.Op == model.GroupBy || s.Op == model.Repartition || s.Op == model.Regroup
		}
		for random := rand.New(rand.NewPCG(seed, 5)); ; {
			c := ForMemory(random.Uint64())
			c.Stuck = true
			if deploys := c.Raises != 0 || c.added() != nil; deploys && slices.ContainsFunc(c.Program, repartitions) {
				return c
			}
		}
	}
	checkSeeds(t, withDeploy, slow.Rounds[uint64](5, 40))
}

// Few arbitrary programs have a repartition topic that feeds both a kept store and a rebuilt one, so these cases aim at that.
func TestSharedTopicPrograms(t *testing.T) {
	slow.Extra(t)
	checkSeeds(t, withSharedTopic, slow.Rounds[uint64](20, 100))
}

func withSharedTopic(seed uint64) Case {
	random := rand.New(rand.NewPCG(seed, 6))
	c := Case{Partitions: 1 + random.Int32N(3), Tail: 100, Pace: schedule.Pace(random.IntN(2)), Schedule: 1 + seed, Stuck: random.IntN(3) > 0}
	add := func(s model.Step, in ...int) int {
		s.In = in
		s.Salt = random.IntN(1000)
		c.Program = append(c.Program, s)
		return len(c.Program) - 1
	}

	source := add(model.Step{Op: model.From})
	stream := source
	if random.IntN(2) == 0 { // the records must stay recognizable in a second topic
		stream = add(model.Step{Op: model.Repartition}, stream)
		add(model.Step{Op: model.To}, stream)
	}
	group := add(model.Step{Op: model.GroupBy}, stream)
	var aggregations []int
	for range 2 {
		s := model.Step{Op: model.Aggregate, Fold: []model.Fold{model.Count, model.Sum, model.Chain}[random.IntN(3)]}
		size := 5 + random.Int64N(40)
		if random.IntN(2) == 0 {
			s.Windows = model.Windows{Kind: model.Hopping, Size: size, Advance: size, OnClose: random.IntN(2) == 0}
		}
		id := add(s, group)
		add(model.Step{Op: model.To}, id)
		aggregations = append(aggregations, id)
	}
	if random.IntN(3) == 0 {
		c.Program[aggregations[random.IntN(2)]].How.Added = true
	} else {
		c.Raises = 1 + seed
	}

	time := int64(1000)
	for i := range int64(30) {
		time += random.Int64N(4)
		key := string(rune('a' + random.IntN(6)))
		c.Input = append(c.Input, model.Event{Source: source, Key: key, Value: "v" + model.Text(i), Time: time})
	}
	return c
}

// In these cases, the stuck task also reads a table that a rebuilt store looks up.
func TestStuckLookupPrograms(t *testing.T) {
	slow.Extra(t)
	checkSeeds(t, withStuckLookup, slow.Rounds[uint64](20, 200))
}

func withStuckLookup(seed uint64) Case {
	const orders, rates = 0, 1
	random := rand.New(rand.NewPCG(seed, 7))
	c := Case{Partitions: 1 + random.Int32N(3), Tail: 100, Pace: schedule.Pace(random.IntN(2)), Schedule: 1 + seed, Stuck: true, Raises: 1 + seed}
	c.Program = model.Program{
		orders: {Op: model.From},
		rates:  {Op: model.From},
		2:      {Op: model.ToTable, In: []int{rates}},
		3:      {Op: model.Repartition, In: []int{orders}},
		4:      {Op: model.JoinTable, In: []int{3, 2}},
		5:      {Op: model.To, In: []int{4}},
		6:      {Op: model.GroupBy, In: []int{4}},
		7:      {Op: model.Aggregate, In: []int{6}, Fold: model.Chain},
		8:      {Op: model.To, In: []int{7}},
	}
	for i := range int64(40) {
		key := string(rune('a' + random.IntN(4)))
		c.Input = append(c.Input, model.Event{Source: random.IntN(2), Key: key, Value: "v" + model.Text(i), Time: 1000 + i})
	}
	return c
}
