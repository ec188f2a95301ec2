package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// CatchUp detects when the input that existed at its first snapshot has passed through all tasks. Later input doesn't prolong
// the wait. It ignores sinks, because a target may reject a row until a correction has deleted an outdated one.
type CatchUp struct {
	// Topics lists the topics whose end offsets every snapshot must include.
	Topics []string
	round  round
}

// NewCatchUp returns a detector that hasn't seen a snapshot yet.
func NewCatchUp(p *plan.Physical, app string) *CatchUp {
	var all, fromTasks []string
	for _, sub := range p.SubTopologies {
		for _, source := range sub.Sources {
			if !source.Redrive {
				all = append(all, source.FullName(app))
			}
			if source.Internal && !source.Redrive {
				fromTasks = append(fromTasks, source.FullName(app))
			}
		}
	}
	hops := slices.Repeat([][]string{fromTasks}, len(fromTasks)) // no record passes a repartition topic twice
	return &CatchUp{Topics: all, round: round{stages: append([][]string{all}, hops...)}}
}

// Observe processes the next snapshot, and reports whether the wait is over.
func (c *CatchUp) Observe(s *Snapshot) bool {
	if slices.ContainsFunc(c.Topics, func(topic string) bool { return !s.Exists(topic) || s.Offline(topic) }) {
		return false
	}
	if c.round.targets == nil {
		c.round.targets = s
	}
	return c.round.advance(s)
}
