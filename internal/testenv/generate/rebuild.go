package generate

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/internal/engine/memcluster"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/schedule"
)

// maxRaiseTries limits the search for a step that can be rebuilt, because each try compiles the program.
const maxRaiseTries = 6

// runWithRebuild runs a program a second time, and raises one step's version at some moment. No function changes, so the
// outputs must be exactly the model's. The deploy must not be refused, because an app without records would accept it.
func (c Case) runWithRebuild(serving *plan.Physical) error {
	if c.Raises == 0 {
		return nil
	}
	partitions := map[string]int32{}
	for id := range c.Program {
		partitions[c.Topic(id)] = c.PartitionsOf(id)
	}
	empty, err := memcluster.Launch(serving, schedule.AppID(0), memcluster.Topics{}, func(topic string) int32 { return max(1, partitions[topic]) })
	if err != nil {
		return err
	}
	steps := rand.New(rand.NewPCG(c.Raises, 67)).Perm(len(c.Program))
	for _, step := range steps[:min(len(steps), maxRaiseTries)] {
		raised := c
		raised.Program = slices.Clone(c.Program)
		raised.Program[step].How.Version = 2
		plans, err := raised.plans()
		if err != nil {
			return err
		}
		d, err := empty.Compare(plans[0])
		if err != nil {
			return err
		}
		if d.Rebuild == nil || d.Refusal() != nil {
			continue
		}
		if err := c.run(serving, plans); err != nil {
			return fmt.Errorf("with a new version of step %d, which rebuilds %v: %w", step, d.Rebuild.Stores, err)
		}
		break
	}
	return nil
}
