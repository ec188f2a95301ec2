package status

import (
	"cmp"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Watermark is the watermark at the input of an operator, in the task that is furthest behind.
type Watermark struct {
	// Time is zero until all partitions have had a record or are idle.
	Time time.Time `json:"time,omitzero"`
	// Partition is that of the task.
	Partition int32 `json:"partition"`
	// Writer is the partition of the earlier task for which it waits behind a repartition topic, or -1.
	Writer int32 `json:"writer"`
	// Needed reports whether results depend on it, in this operator or a later one.
	Needed bool `json:"needed"`
	// Idle reports whether all partitions that feed the operator are idle. Time is then the greatest one of all tasks.
	Idle bool `json:"idle"`
	// Behind reports whether the task does not run, or does not keep up with its input.
	Behind bool `json:"behind"`
	// HeldBy is the partition for which the watermark waits, or nil. Only [Graph.FindHolders] sets it.
	HeldBy *Holder `json:"held_by,omitempty"`
}

// Holder is a partition that holds back a watermark.
type Holder struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Behind reports whether the reason is the task that reads it. Otherwise the partition has no later records.
	Behind bool `json:"behind"`
}

// NewWatermark returns the watermark of an operator in the task of a partition.
func NewWatermark(w plan.OperatorWatermark, partition int32) Watermark {
	const latest = 253402214400000 // the last day of 9999; a record can have any time, but JSON cannot
	out := Watermark{Partition: partition, Writer: w.Writer, Needed: w.Needed, Idle: w.Idle}
	if w.Time >= 0 {
		out.Time = time.UnixMilli(min(w.Time, latest)).UTC()
	}
	return out
}

// AddWatermark includes the watermark of another task or input.
func (o *Operator) AddWatermark(w Watermark) {
	w.HeldBy = nil
	if w.replaces(o.Watermark) {
		o.Watermark = &w
	}
}

// replaces reports whether w decides the watermark of an operator rather than other, which can be nil. The rule is that of the
// engine: the least time of the partitions that are not idle, or else the greatest time.
func (w *Watermark) replaces(other *Watermark) bool {
	switch {
	case other == nil:
		return true
	case w.Idle != other.Idle:
		return other.Idle
	case w.Time.Equal(other.Time):
		return w.Partition < other.Partition
	}
	return w.Time.Before(other.Time) != w.Idle
}

// Watermark returns the event time that the app as a whole has reached, or the zero time if it has none.
//
// That is the earliest watermark that an operator is waiting for. An idle operator doesn't count: a table that last
// changed ten minutes ago delays nothing. If no operator is waiting, the result is the time of the most recent input.
func (g *Graph) Watermark() time.Time {
	var awaited, latest time.Time
	for _, o := range g.Operators {
		// Other operators can be downstream of a window, which holds their watermark back by design.
		isSourceOrStateful := o.Store != "" || o.Role == prop.Source
		switch w := o.Watermark; {
		case w == nil || w.Time.IsZero():
		case w.Needed && !w.Idle && isSourceOrStateful:
			if awaited.IsZero() || w.Time.Before(awaited) {
				awaited = w.Time
			}
		case w.Time.After(latest):
			latest = w.Time
		}
	}
	return cmp.Or(awaited, latest)
}

// FindHolders sets HeldBy in the watermarks that are needed. The graph must have the figures of all tasks.
//
// The holder is the slowest partition of the topics in front of an operator. If that is a repartition topic whose reader keeps
// up, the reader only waits for its writers, so the search continues in front of them.
func (g *Graph) FindHolders() {
	s := holderSearch{operators: map[string]*Operator{}, topics: map[string]string{}, inputs: map[string][]string{}, before: map[string]*Operator{}}
	for i := range g.Operators {
		s.operators[g.Operators[i].Name] = &g.Operators[i]
	}
	for _, source := range g.Sources {
		s.topics[source.Operator] = source.Topic
	}
	for _, e := range g.Edges {
		if e.Carries != "" {
			s.inputs[e.To] = append(s.inputs[e.To], e.From)
		}
	}
	for _, o := range g.Operators {
		if w := o.Watermark; w != nil && w.Needed && !w.Idle {
			w.HeldBy = s.holder(o.Name)
		}
	}
}

// holderSearch has the parts of a graph by the name of their operator.
type holderSearch struct {
	operators map[string]*Operator
	topics    map[string]string
	inputs    map[string][]string
	// before has the results of slowestBefore.
	before map[string]*Operator
}

func (s *holderSearch) holder(operator string) (h *Holder) {
	source := s.slowestAt(operator)
	writer := int32(-1)
	for range s.topics { // the graph of a process is untrusted, and can have a cycle
		if source == nil || source.Watermark.Idle {
			break
		}
		w := source.Watermark
		h = &Holder{s.topics[source.Name], w.Partition, w.Behind}
		if writer >= 0 && writer != w.Partition { // the slowest partition is idle, which only the reader knows
			h.Partition = writer
			h.Behind = false
		}
		if h.Behind {
			break
		}
		source = s.slowestBefore(source.Name)
		writer = w.Writer
	}
	return h
}

// slowestAt returns the operator if it reads a topic, and otherwise the slowest such operator in front of it, or nil.
func (s *holderSearch) slowestAt(operator string) *Operator {
	if o := s.operators[operator]; s.topics[operator] != "" && o != nil && o.Watermark != nil {
		return o
	}
	return s.slowestBefore(operator)
}

func (s *holderSearch) slowestBefore(operator string) *Operator {
	slowest, known := s.before[operator]
	if known {
		return slowest
	}
	s.before[operator] = nil // ends a cycle
	for _, input := range s.inputs[operator] {
		if o := s.slowestAt(input); o != nil && (slowest == nil || o.Watermark.replaces(slowest.Watermark)) {
			slowest = o
		}
	}
	s.before[operator] = slowest
	return slowest
}
