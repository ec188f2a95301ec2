package metrics

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// class stands for the set of rules that select a series. There are few such sets, so a series needs only two bytes for it.
type class uint16

const (
	noRule class = iota
	// everyRule is the class of all series if the rules are not known, and of further ones if the numbers are used up.
	everyRule
	// everyRulePassing is everyRule for series that pass through.
	everyRulePassing
	// inherited is the class of a series that a former receiver has admitted for its rules, until its next sample.
	inherited
)

// classes numbers the sets of rules. It is not safe for concurrent use.
type classes struct {
	selectors []metric.Selector
	ids       []uint32
	// rules has the ids for each class, and byKey the class for the encoded ids.
	rules [][]uint32
	byKey map[string]class
	// keepsInput reports for each rule, and passes for each class, whether its series pass through.
	keepsInput, passes []bool
	// seen is used by rulesOf, and has an element for each class.
	seen []bool
}

func newClasses(rules []rollup.Rule, pass PassThrough) (*classes, error) {
	c := &classes{rules: [][]uint32{noRule: nil, everyRule: {metric.EveryRule}, everyRulePassing: {metric.EveryRule}, inherited: nil}, byKey: map[string]class{"": noRule},
		passes: []bool{noRule: pass.Unselected, everyRule: pass.Unselected && len(rules) == 0, everyRulePassing: true, inherited: false}}
	if pass.Writer == nil && (pass.Unselected || len(pass.Rules) > 0) {
		return nil, errors.New("metrics: Pass selects series, but has no Writer: give it one")
	}
	for _, name := range pass.Rules {
		if !slices.ContainsFunc(rules, func(r rollup.Rule) bool { return r.Name == name }) {
			return nil, fmt.Errorf("metrics: Pass.Rules has %q, which is not a rule: use the names in Config.Rollup", name)
		}
	}
	for _, r := range rules {
		c.keepsInput = append(c.keepsInput, slices.Contains(pass.Rules, r.Name))
		selector, err := metric.ParseSelector(r.Match)
		if err != nil {
			return nil, fmt.Errorf("metrics: rule %s: %w", r.Name, err)
		}
		c.selectors = append(c.selectors, selector)
		c.ids = append(c.ids, metric.RuleID(r.Name))
	}
	return c, nil
}

// of returns the class of a series.
func (c *classes) of(labels metric.Labels) class {
	var ids []uint32
	var key []byte
	passes := false
	for i, s := range c.selectors {
		if s.Matches(labels) {
			ids = append(ids, c.ids[i])
			key = metric.AppendInts(key, int64(i))
			passes = passes || c.keepsInput[i]
		}
	}
	known, found := c.byKey[string(key)]
	switch {
	case !found && len(c.rules) > math.MaxUint16 && passes:
		return everyRulePassing
	case len(c.selectors) == 0, !found && len(c.rules) > math.MaxUint16:
		return everyRule
	case !found:
		known = class(len(c.rules))
		c.rules = append(c.rules, ids)
		c.passes = append(c.passes, passes)
		c.byKey[string(key)] = known
	}
	return known
}

// rulesOf returns the sorted ids of the rules that select any of some points.
func (c *classes) rulesOf(points []point) (ids []uint32) {
	c.seen = append(c.seen[:0], make([]bool, len(c.rules))...)
	for i := range points {
		if class := points[i].class; !c.seen[class] {
			c.seen[class] = true
			ids = append(ids, c.rules[class]...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
