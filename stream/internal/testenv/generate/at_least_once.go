package generate

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// runAtLeastOnce runs a program a second time, without transactions. It skips stateful programs.
func (c Case) runAtLeastOnce(former *plan.Physical, plans []*plan.Physical) error {
	if slices.ContainsFunc(plans, needsTransactions) {
		return nil
	}
	c.atLeastOnce = true
	if err := c.run(former, plans); err != nil {
		return fmt.Errorf("with at-least-once: %w", err)
	}
	return nil
}

func needsTransactions(p *plan.Physical) bool { return p.CheckAtLeastOnce() != nil }

// matches compares one key's output with the model. With at-least-once, the output must still contain the model's
// records in order, but any record may be repeated later.
func (c Case) matches(got, want []model.Record) bool {
	if !c.atLeastOnce {
		return slices.Equal(got, want)
	}
	found := 0
	for _, r := range got {
		if found < len(want) && r == want[found] {
			found++
		} else if !slices.Contains(want[:found], r) {
			return false
		}
	}
	return found == len(want)
}
