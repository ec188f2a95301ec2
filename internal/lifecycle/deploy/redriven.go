package deploy

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Suppose that an order becomes a dead letter, a deploy retires the total, and the order is then redriven. The order is neither
// in the retired total nor in the input since the deploy, so the total would lack it after catching up.
//
// A rollback therefore prefers to recompute such a store from all input. If the input doesn't allow that, the redrive command
// warns beforehand, and the rollback reports the store.

const lacksRedrivenText = "lacks any dead letters from before the last deploy that have been redriven since"

// redrivesInto returns the redrive topics whose records can reach an operator.
func (m *Manifest) redrivesInto(o *ManifestOperator) (topics []string) {
	for _, topic := range m.topicsBefore(o) {
		topics = append(topics, plan.RedriveTopic(m.App, topic))
	}
	return topics
}

// missesRedrives reports whether a store that catches up lacks failed records, and the app has processed dead letters since
// the store was retired.
func (c *comparison) missesRedrives(o *ManifestOperator) bool {
	previous := c.old.Previous
	return previous.Failed[o.Store] != nil && !previous.Redriven.isCurrent(c.history.Commits, c.new.redrivesInto(o)...)
}

// RetiredWithout returns the stores whose retired rows are kept for a rollback, and lack a record that has failed at an operator
// in a generation. m may be nil.
func (m *Manifest) RetiredWithout(operator string, generation int64, now time.Time) (stores []string) {
	if m == nil || m.Previous == nil || generation > m.Previous.Generation || now.Sub(m.Previous.ReplacedAt) > RollbackPeriod {
		return nil
	}
	for _, store := range slices.Sorted(maps.Keys(m.Previous.Failed)) {
		successor := find(m.Stores, store)
		mayNeedRecord := successor == nil || slices.Contains(m.walk([]string{successor.Operator}, m.feeders), find(m.Operators, operator))
		if mayNeedRecord && m.storeOfPrevious(store) != nil && !slices.Contains(m.Previous.Snapshots, store) {
			stores = append(stores, store)
		}
	}
	return stores
}
