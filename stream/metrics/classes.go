package metrics

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// class records whether a series is selected by a rollup rule, and whether that rule also passes it through.
type class uint8

const (
	noRule class = iota
	// selected means that a rule matches the series. If the receiver has no rules, all series count as selected.
	selected
	// selectedAndPassing means that a rule matches the series and also passes it through.
	selectedAndPassing
	// inherited means that the series was selected before the rules were reloaded. Its next sample will reclassify it.
	inherited
)

// classes classifies series by matching them against the rollup rules. It is immutable.
type classes struct {
	rules []classRule
	// passes reports for each class whether its series pass through.
	passes [inherited + 1]bool
}

type classRule struct {
	selector   metric.Selector
	keepsInput bool
}

func newClasses(rules []rollup.Rule, pass PassThrough) (*classes, error) {
	if pass.Writer == nil && (pass.Unselected || len(pass.Rules) > 0) {
		return nil, errors.New("metrics: Pass selects series, but has no Writer: give it one")
	}
	passes := map[string]bool{} // by rule
	for _, r := range rules {
		passes[r.Name] = false
	}
	for _, name := range pass.Rules {
		if _, isRule := passes[name]; !isRule {
			return nil, fmt.Errorf("metrics: Pass.Rules has %q, which is not a rule: use the names in Config.Rollup", name)
		}
		passes[name] = true
	}
	c := &classes{}
	c.passes[noRule] = pass.Unselected
	c.passes[selected] = pass.Unselected && len(rules) == 0
	c.passes[selectedAndPassing] = true
	for _, r := range rules {
		selector, err := metric.ParseSelector(r.Match)
		if err != nil {
			return nil, fmt.Errorf("metrics: rule %s: %w", r.Name, err)
		}
		c.rules = append(c.rules, classRule{selector, passes[r.Name]})
	}
	return c, nil
}

// of returns the class of a series.
func (c *classes) of(labels metric.Labels) class {
	if len(c.rules) == 0 {
		return selected
	}
	found := noRule
	for _, r := range c.rules {
		if !r.selector.Matches(labels) {
			continue
		}
		if r.keepsInput {
			return selectedAndPassing
		}
		found = selected
	}
	return found
}
