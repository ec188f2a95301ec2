package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// EndOfInput detects when an app has processed the current contents of its input topics and written the results.
//
// It works in rounds. Each round notes the end offsets of all topics that the app reads, and waits until the app has
// committed them. If the end offsets haven't moved by then, no work is left. They never stop moving if other programs
// keep writing input. In that case the wait ends after enough rounds for a record to pass through every sub-topology
// twice, as it might in a cycle, and then through a sink.
//
// Watermarks can still advance after the last record, as partitions become idle. That closes windows, whose results
// may feed downstream tasks. So the last round also requires that all tasks are at rest, and that no committed
// watermark has moved.
type EndOfInput struct {
	// Topics lists the topics that tasks and sinks read. Every snapshot must include their end offsets.
	Topics []string
	// Inputs is the subset of Topics that the app itself doesn't write.
	Inputs []string

	redrives   []string // the topics that exist only after a redrive
	round      *round
	committed  bool // an earlier snapshot has finished the round
	roundsLeft int  // counts only rounds with new input
	// left is the number of offsets remaining in this round as of the last snapshot, or -1. inspectAt is the wall time of
	// the next inspection.
	left, inspectAt int64
}

// restMS limits how long a round waits for tasks to come to rest. If input keeps arriving they never will, but
// waiting this long still lets their watermarks advance past idle partitions.
const restMS = 1000

// NewEndOfInput returns a detector that hasn't seen a snapshot yet.
func NewEndOfInput(p *plan.Physical, app string) *EndOfInput {
	e := &EndOfInput{roundsLeft: 2*len(p.SubTopologies) + 2}
	_, written, _ := p.Topics(app)
	for _, sub := range p.SubTopologies {
		for _, source := range sub.Sources {
			e.Topics = append(e.Topics, source.FullName(app))
			if source.Redrive {
				e.redrives = append(e.redrives, source.Name)
			}
		}
		for _, sink := range sub.Sinks {
			if sink.Target != nil {
				e.Topics = append(e.Topics, sink.FullName(app))
			}
		}
	}
	e.Inputs = slices.DeleteFunc(slices.Clone(e.Topics), func(topic string) bool { return slices.Contains(written, topic) })
	return e
}

// Observe processes the next snapshot, and reports whether the wait is over. atRest says whether all tasks have been
// at rest since the previous snapshot. inspect must return its argument with [Partition.Unread] set, so that Observe
// needn't wait for a commit that would only skip transaction markers.
func (e *EndOfInput) Observe(s *Snapshot, atRest bool, inspect func(*Snapshot) (*Snapshot, error)) (bool, error) {
	unknown := func(topic string) bool {
		return (!s.Exists(topic) && !slices.Contains(e.redrives, topic)) || s.Offline(topic)
	}
	if slices.ContainsFunc(e.Topics, unknown) {
		return false, nil // a broker may not know a new topic yet
	}
	if e.round == nil {
		e.begin(s, true)
	}
	for {
		goal := e.round.first
		inspected, err := e.inspectSometimes(inspect, s.Edit(e.Topics, func(topic string, i int, p *Partition) {
			if then := goal.Topics[topic]; i < len(then) {
				p.End = min(p.End, then[i].End)
			}
		}))
		if err != nil || !e.round.advance(inspected) {
			return false, err
		}
		moved := func(topic string) bool { return !slices.Equal(goal.Ends(topic), s.Ends(topic)) }
		samePromises := func(a, b Partition) bool {
			return slices.Equal(a.Checkpoint.Task.Promises, b.Checkpoint.Task.Promises)
		}
		changed := func(topic string) bool {
			return moved(topic) || !slices.EqualFunc(goal.Topics[topic], s.Topics[topic], samePromises)
		}
		rested, newInput := atRest && e.committed, slices.ContainsFunc(e.Inputs, moved)
		e.committed = true
		switch {
		case e.roundsLeft == 0:
			return true, nil
		case !slices.ContainsFunc(e.Topics, changed):
			return rested, nil
		case newInput && !atRest && s.Began < goal.Began+restMS:
			return false, nil
		}
		e.begin(s, newInput)
	}
}

// inspectSometimes inspects a snapshot only if each partition has at most one offset left, which may be a marker, or
// if the app has stalled for a second. An inspection fetches a whole batch, so inspecting every snapshot would read a
// backlog several times.
func (e *EndOfInput) inspectSometimes(inspect func(*Snapshot) (*Snapshot, error), s *Snapshot) (*Snapshot, error) {
	const pauseMS = 1000
	left, most := int64(0), int64(0)
	for _, topic := range e.Topics {
		for _, p := range s.Topics[topic] {
			left, most = left+max(0, p.End-p.Committed), max(most, p.End-p.Committed)
		}
	}
	if left != e.left {
		e.left = left
		e.inspectAt = s.Began + pauseMS
		if most <= 1 {
			e.inspectAt = s.Began
		}
	}
	if s.Began < e.inspectAt && s.Began >= e.inspectAt-pauseMS { // otherwise the clock was set back
		return s, nil
	}
	e.inspectAt = s.Began + pauseMS
	return inspect(s)
}

func (e *EndOfInput) begin(s *Snapshot, newInput bool) {
	e.round = &round{first: s, stages: [][]string{e.Topics}, targets: s}
	e.committed = false
	e.left = -1
	if newInput {
		e.roundsLeft--
	}
}
