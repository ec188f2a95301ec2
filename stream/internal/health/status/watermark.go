package status

import (
	"cmp"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Watermark is the watermark at the input of an operator, in the task that is furthest behind.
type Watermark struct {
	// Time is zero until all partitions have had a record or are idle.
	Time time.Time `json:"time,omitzero"`
	// Partition is the partition of the task that is furthest behind.
	Partition int32 `json:"partition"`
	// Writer is the partition of the upstream task that holds back a repartition topic's watermark, or -1.
	Writer int32 `json:"writer"`
	// Needed reports whether this operator or a downstream one needs the watermark to produce results.
	Needed bool `json:"needed"`
	// Idle reports whether all partitions that feed the operator are idle. If so, Time is the maximum over all tasks.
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
	// Behind is true if the partition's task is lagging, and false if the partition simply has no newer records.
	Behind bool `json:"behind"`
}

// NewWatermark returns the watermark of an operator in the task of a partition.
func NewWatermark(w plan.OperatorWatermark, partition int32) Watermark {
	const latest = 253402214400000 // the last day of 9999; JSON encoding fails for later years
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

// replaces reports whether w takes precedence over other, which may be nil. As in the engine, the earliest time among
// the active partitions wins. If all partitions are idle, the latest time wins.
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
		// Count only sources and stateful operators. A stateless operator may be downstream of a window, which holds its
		// watermark back by design.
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

// FindHolders sets HeldBy in every watermark that results depend on. The graph must include the statistics of all
// tasks.
//
// The holder is the slowest partition upstream of the operator. If that partition is in a repartition topic and its
// reader is keeping up, the delay comes from the topic's writers, so the search continues upstream of them.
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

// holderSearch indexes a graph by operator name.
type holderSearch struct {
	operators map[string]*Operator
	topics    map[string]string
	inputs    map[string][]string
	// before caches the results of slowestBefore.
	before map[string]*Operator
}

func (s *holderSearch) holder(operator string) (h *Holder) {
	source := s.slowestAt(operator)
	writer := int32(-1)
	for range s.topics { // bound the search, because an untrusted graph can have a cycle
		if source == nil || source.Watermark.Idle {
			break
		}
		w := source.Watermark
		h = &Holder{s.topics[source.Name], w.Partition, w.Behind}
		if writer >= 0 && writer != w.Partition { // the downstream task knows better: it has skipped w.Partition as idle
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

// slowestAt returns the named operator if it is a source. Otherwise it returns the slowest upstream source, or nil.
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
	s.before[operator] = nil // mark as visited, in case the graph has a cycle
	for _, input := range s.inputs[operator] {
		if o := s.slowestAt(input); o != nil && (slowest == nil || o.Watermark.replaces(slowest.Watermark)) {
			slowest = o
		}
	}
	s.before[operator] = slowest
	return slowest
}
