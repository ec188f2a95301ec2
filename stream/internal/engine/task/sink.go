package task

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// sink is one of the sub-topology's sinks in this task.
type sink struct {
	spec  *plan.Sink
	topic string
	out   Output
	// sticky is the partition for records without a key.
	sticky int32

	// hasWatermark is set if the topic's readers need a watermark from this sink. If several such sinks write one
	// topic, the first of them commits a watermark for all, and has promises set.
	hasWatermark bool
	promises     bool
	// sinceWatermarkRecord counts the records written since the last watermark record.
	sinceWatermarkRecord int

	// progress is what the last snapshot says about all of the topic's writers.
	progress plan.OutputProgress
	// trafficAtComplete is the number of records that the task had read and written when progress.Complete last changed,
	// and trafficAtPreviousComplete is the number at the change before. They measure recent traffic; see quietRecords.
	trafficAtComplete         uint64
	trafficAtPreviousComplete uint64
}

// WriteTo replaces the outputs of a task that has not started.
func (t *Task) WriteTo(outputs []Output) {
	t.sinks = t.sinks[:0]
	promised := map[string]bool{}
	for i, out := range outputs {
		spec := &t.cfg.Sub.Sinks[i]
		s := sink{
			spec:         spec,
			topic:        spec.FullName(t.cfg.App),
			out:          out,
			hasWatermark: slices.ContainsFunc(spec.Feeds, t.Reads),
			progress:     plan.OutputProgress{Watermark: plan.NoTime, Firm: plan.NoTime},
		}
		s.sticky = t.cfg.ID.Partition % s.out.Partitions()
		if s.hasWatermark && !promised[s.topic] {
			s.promises = true
			promised[s.topic] = true
		}
		t.sinks = append(t.sinks, s)
	}
}

// committed moves keyless records to the next partition unless they must stay in order.
func (s *sink) committed() {
	if !s.spec.OrdersKeyless {
		s.sticky = (s.sticky + 1) % s.out.Partitions()
	}
}

// Emit implements plan.Context.
func (c taskContext) Emit(sink int, r *plan.Record) error {
	t := c.t
	s := &t.sinks[sink]
	partition := s.sticky
	if target := s.spec.Target; target != nil && target.Order != nil {
		// The target needs time order, so each task writes its own partition. Tasks work through a backlog at different
		// speeds, so a shared partition wouldn't be in order.
		partition = t.cfg.ID.Partition % s.out.Partitions()
	} else if r.Key != nil {
		partition = t.cfg.PartitionOf(r.Key, s.out.Partitions())
	}
	headers := r.Headers
	if s.spec.DeadLetter {
		headers = append(slices.Clip(headers), plan.Header{Key: plan.HeaderApp, Value: []byte(t.cfg.App)})
	}
	t.emitted++
	err := s.writeWatermarkIfDue(partition, t.cfg.Sparing.RecordsPerWatermark)
	if err == nil {
		err = s.out.Append(partition, r.Timestamp, r.Key, r.Value, headers)
	}
	if err != nil {
		return fmt.Errorf("sink %q, topic %q: %w", s.spec.Operator, s.topic, err)
	}
	return nil
}

// writeWatermarkIfDue writes a watermark record at every nth call, see [Sparing.RecordsPerWatermark].
func (s *sink) writeWatermarkIfDue(partition int32, n int) error {
	if !s.promises || s.spec.HandsOver || n == 0 {
		return nil
	}
	s.sinceWatermarkRecord++
	time := s.progress.Watermark
	if s.sinceWatermarkRecord < n || time == plan.NoTime {
		return nil
	}
	s.sinceWatermarkRecord = 0
	return s.out.Append(partition, time, nil, nil, plan.WatermarkHeaders(time, s.progress.Firm))
}

// observe takes the latest progress of the topic. traffic is the number of records that the task has read and written.
func (s *sink) observe(p plan.OutputProgress, traffic uint64) {
	if p.Complete != s.progress.Complete {
		s.trafficAtPreviousComplete = s.trafficAtComplete
		s.trafficAtComplete = traffic
	}
	s.progress = p
}

// A task tells downstream apps that it is quiet, so that they needn't wait for stragglers, if both of these hold:
//
//   - The app was fully caught up recently, within quietMS plus two snapshot intervals.
//   - The task has handled at most quietRecords since then. This detects a new backlog even before a snapshot shows
//     it.
const (
	quietMS      = 3000
	quietRecords = 200
)

var _ plan.HandoverContext = taskContext{}

// Promise implements plan.HandoverContext.
func (c taskContext) Promise(sink int) plan.Handover {
	t := c.t
	s := &t.sinks[sink]
	h := plan.Handover{Watermark: s.progress.Watermark, FirmLag: s.progress.Watermark - s.progress.Firm}
	recentTraffic := t.records + t.emitted - s.trafficAtPreviousComplete
	if recentTraffic <= quietRecords && s.progress.Complete != 0 {
		h.Quiet = t.cfg.WallTime()-s.progress.Complete <= quietMS+2*t.snapshots.pauseMS
	}
	return h
}
