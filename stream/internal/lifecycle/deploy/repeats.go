package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A reset, a restore or a correction writes results to a topic that already has them, perhaps with other values. That
// does no harm to an app that keeps each key's latest record. But an app that adds the records up would count both
// copies. This file decides which topics a deploy rewrites, and what the copies would do to a reader. Package downstream
// finds the readers.

// rewrittenTopics returns [Comparison.Rewritten].
func (c *comparison) rewrittenTopics() (topics []string) {
	corrections := c.corrections()
	for _, sink := range c.new.Where((*manifest.Operator).WritesTopic) {
		place := c.new.PlaceOf(sink)
		repeatsResults := func(correction manifest.Correction) bool { // an outer join only sends the results that it still owes
			return correction.Output == place && !correction.IsFirst && !areOfJoin(c.new.Store(correction.Store).Windows)
		}
		isCollectedAgain := c.collects(sink) && slices.Contains(c.old.WrittenOutputs(), place)
		if slices.ContainsFunc(corrections, repeatsResults) || isCollectedAgain || c.isRefilled(sink) {
			topics = append(topics, sink.Topic)
		}
	}
	return topics
}

// isRefilled reports whether a backfill reaches an output that was re-added, or whose table starts over.
func (c *comparison) isRefilled(sink *manifest.Operator) bool {
	if c.backfilledFrom(sink.Name) == nil {
		return false
	}
	startsOver := c.existedBefore(sink) && slices.ContainsFunc(c.addedBefore(sink), c.existed)
	return startsOver || c.old.Retired(c.new.PlaceOf(sink)) != nil
}

// Repeats says what happens in an app if one of its inputs receives records a second time.
type Repeats struct {
	// Counters describes the operators whose results would include both copies, such as `operator "totals"`.
	Counters []string
	// PassedOn lists the output topics that would receive both copies too.
	PassedOn []string
}

// FollowRepeats returns a function that follows an input's repeated records through the program. That function leaves out
// what it has reported for earlier inputs. So all calls together take linear time, even if another app has written its
// plan to slow them down.
func FollowRepeats(m *manifest.Manifest) func(topic string) Repeats {
	sources, receivers := map[string][]*manifest.Operator{}, map[string][]*manifest.Operator{}
	for i := range m.Operators {
		o := &m.Operators[i]
		if o.Role == prop.Source {
			sources[o.Topic] = append(sources[o.Topic], o)
		}
		for _, sender := range o.Senders() {
			receivers[sender] = append(receivers[sender], o)
		}
	}
	var r Repeats
	// asRows is set while the records are a table's updates, each of which replaces the key's previous one.
	type visit struct {
		operator *manifest.Operator
		asRows   bool
	}
	seen := map[visit]bool{}
	var follow func(o *manifest.Operator, asRows bool)
	follow = func(o *manifest.Operator, asRows bool) {
		if seen[visit{o, asRows}] {
			return
		}
		seen[visit{o, asRows}] = true
		switch {
		case m.IsEntity(o): // it recognizes repeated commands
			return
		case o.WritesTopic():
			r.PassedOn = append(r.PassedOn, o.Topic)
		case o.Past == prop.LatestRow:
			asRows = true
		case o.Emits == prop.Updates, o.Emits == prop.WindowUpdates:
			asRows = false
		case !asRows && accumulates(o):
			r.Counters = append(r.Counters, fmt.Sprintf("operator %q", o.Name))
			return
		}
		for _, next := range receivers[o.Name] {
			follow(next, asRows)
		}
	}
	return func(topic string) Repeats {
		r = Repeats{}
		for _, o := range sources[topic] {
			follow(o, false)
		}
		return r
	}
}

// accumulates reports whether each of a stream's records adds to an operator's state or to its target.
func accumulates(o *manifest.Operator) bool {
	combinesRecords := o.Past == prop.AllPast || o.Past == prop.InWindows
	return o.AppendOnly || (combinesRecords && !o.OnlyHolds())
}

// AcceptedForRollback returns the apps that may receive duplicates because the deploy undoes one that had that consent.
func (c *Comparison) AcceptedForRollback() []string {
	if !c.Change.ranBefore() {
		return nil
	}
	return c.Running.Previous.AcceptedDuplicates
}
