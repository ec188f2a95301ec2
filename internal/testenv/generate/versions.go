package generate

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/topology"
)

// WithNewVersion returns the case with a higher version for one step. The step's function stays the same, so rebuilt
// stores must give the model's results, and no output may receive anything twice.
func (c Case) WithNewVersion(step int) Case {
	c.Raised = append(slices.Clip(c.Raised), step)
	return c
}

// Rebuildable returns the steps for which a new version rebuilds a store, as long as the inputs are complete.
func (c Case) Rebuildable() (steps []int) {
	before, err := c.plans()
	if err != nil {
		return nil
	}
	running := deploy.NewManifest(before[0], "app", nil)
	for id := range c.Program {
		after, err := c.WithNewVersion(id).plans()
		if err != nil {
			continue
		}
		compared := deploy.NewComparison(running, deploy.NewManifest(after[0], "app", nil), &deploy.History{})
		if compared.Rebuild != nil && compared.Class != deploy.Incompatible {
			steps = append(steps, id)
		}
	}
	return steps
}

func (s *step) version() topology.VersionOption {
	number := 1
	for _, raised := range s.Raised {
		if raised == s.id {
			number++
		}
	}
	return topology.Version(number)
}
