package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
)

// EndOfInput finds out when an app has processed the records that its input topics have now, and has written the results.
//
// It works in rounds. A round takes the ends of all topics that the app reads, and waits until the app has committed them.
// Then the results of these records are before the ends of the next round. If the ends have not moved, nothing is left.
// If other programs keep writing to the input, the ends always move. Then the wait is over after enough rounds for a record to
// pass each sub-topology twice, as in a foreign-key join, and a sink.
type EndOfInput struct {
	// Topics are those that tasks and sinks read. Each snapshot must have their ends.
	Topics []string

	inputs     []string // the topics that only other programs write
	round      *round
	roundsLeft int // with new input
}

// NewEndOfInput begins to wait for an app.
func NewEndOfInput(p *plan.Physical, app string) *EndOfInput {
	e := &EndOfInput{roundsLeft: 2*len(p.SubTopologies) + 2}
	var written []string
	for _, sub := range p.SubTopologies {
		for _, source := range sub.Sources {
			e.Topics = append(e.Topics, source.FullName(app))
		}
		for _, sink := range sub.Sinks {
			if written = append(written, sink.FullName(app)); sink.Target != nil {
				e.Topics = append(e.Topics, sink.FullName(app))
			}
		}
	}
	e.inputs = slices.DeleteFunc(slices.Clone(e.Topics), func(topic string) bool { return slices.Contains(written, topic) })
	return e
}

// Observe takes the next snapshot, and reports whether the wait is over. inspect returns its argument with [Partition.Unread] set.
// That saves waiting for a commit that would only pass transaction markers.
func (e *EndOfInput) Observe(s *Snapshot, inspect func(*Snapshot) (*Snapshot, error)) (bool, error) {
	if slices.ContainsFunc(e.Topics, func(topic string) bool { return !s.Exists(topic) || s.Offline(topic) }) {
		return false, nil // a broker may not know a new topic yet
	}
	if e.round == nil {
		e.begin(s, true)
	}
	for {
		goal := e.round.first
		inspected, err := inspect(s.Edit(e.Topics, func(topic string, i int, p *Partition) {
			if then := goal.Topics[topic]; i < len(then) {
				p.End = min(p.End, then[i].End)
			}
		}))
		if err != nil || !e.round.advance(inspected) {
			return false, err
		}
		moved := func(topic string) bool { return !slices.Equal(goal.Ends(topic), s.Ends(topic)) }
		if e.roundsLeft == 0 || !slices.ContainsFunc(e.Topics, moved) {
			return true, nil
		}
		e.begin(s, slices.ContainsFunc(e.inputs, moved))
	}
}

func (e *EndOfInput) begin(s *Snapshot, newInput bool) {
	if e.round = (&round{first: s, stages: [][]string{e.Topics}, targets: s}); newInput {
		e.roundsLeft--
	}
}
