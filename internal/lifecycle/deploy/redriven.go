package deploy

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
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

// blockedRedrives warns of each new stateful operator that existing dead letters would have to pass. If only stateless operators
// precede a failure, the dead letter re-enters at its topic, and a redrive never takes it through a stateful operator.
func (c *comparison) blockedRedrives() {
	var blockers []*ManifestOperator
	for i := range c.new.Operators {
		o := &c.new.Operators[i]
		topics := c.formerRedriveEntries(o)
		if len(topics) == 0 {
			continue
		}
		isEntry := func(from *ManifestOperator) bool { return slices.Contains(topics, c.new.topicOf(*from)) }
		for _, from := range c.new.walk(o.senders(), (*ManifestOperator).senders) {
			isAdded := from.State != prop.Stateless && find(c.old.Operators, from.Name) == nil
			if isAdded && !slices.Contains(blockers, from) && slices.ContainsFunc(c.new.walk(from.senders(), (*ManifestOperator).senders), isEntry) {
				blockers = append(blockers, from)
			}
		}
	}
	for _, o := range blockers {
		c.add(Warning, o.Name, "", "dead letters from before this deploy can't be redriven through this new stateful operator",
			"if operators downstream of it have dead letters, run `leat app redrive` first, and let the previous program process them")
	}
}

// formerRedriveEntries returns the topics at which an operator's dead letters re-enter the old program.
func (c *comparison) formerRedriveEntries(o *ManifestOperator) (topics []string) {
	was := find(c.old.Operators, o.Name)
	if was == nil && o.Role == prop.Sink { // its default name changes with the operators upstream
		was = cmp.Or(c.old.sinksOf(c.new.place(o))...)
	}
	if was == nil || len(c.old.Redrives) == 0 {
		return nil
	}
	c.old.walk(was.senders(), func(from *ManifestOperator) []string {
		topic := c.old.topicOf(*from)
		if slices.Contains(c.old.Redrives, topic) {
			topics = append(topics, topic)
		}
		if topic != "" || from.State != prop.Stateless {
			return nil
		}
		return from.senders()
	})
	return topics
}
