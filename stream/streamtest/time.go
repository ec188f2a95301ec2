package streamtest

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
)

// maxEndRounds guards against endless loops. Tasks normally finish in far fewer rounds.
const maxEndRounds = 1000

// EndInput simulates the end of a finite input; see stream.App.EndInput. All partitions immediately become idle, so
// watermarks advance to the latest event time in any partition. Windows that remain open emit provisional results
// with the header "leat.provisional". You can send more records afterwards, to simulate a later run.
func (d *Driver) EndInput() {
	d.t.Helper()
	d.cluster.Ended = true
	for rounds := 0; rounds == 0 || slices.ContainsFunc(d.hosts, func(h *memcluster.Host) bool { return !h.AtRest() }); rounds++ {
		d.Commit()
		if rounds == maxEndRounds {
			d.t.Fatal("streamtest: the input cannot end, because records wait for the clock, for example for a retry: call Advance first")
		}
	}
	var results task.Provisional
	for _, sub := range d.plan.FlowOrder() {
		for _, h := range d.hosts {
			d.must(h.EmitOpen(context.Background(), sub, &results))
		}
	}
	d.cluster.Ended = false
	d.Commit()
}

// LateRecord describes a record that a window or stream-stream join dropped because it arrived after the grace period.
type LateRecord struct {
	// Partition and Offset locate the record in its original input topic, even downstream of a repartition.
	Partition int32
	Offset    int64
	// Time is the record's event time.
	Time time.Time
	// MissingGrace is the additional grace period that would have admitted the record.
	MissingGrace time.Duration
}

// Late returns the records that an operator has dropped as late so far, in order.
func (d *Driver) Late(operator string) []LateRecord { return slices.Clone(d.observer.late[operator]) }

// OutOfOrder returns how many of a topic's records reached a join or other ordered operator out of order. It
// corresponds to the metric leat_stream_out_of_order_records_total. Each Send is processed immediately, so a record
// is out of order if you have already sent a newer one to another partition or topic.
func (d *Driver) OutOfOrder(topic string) int { return d.observer.outOfOrder[topic] }

// Watermark is the event time that all non-idle partitions upstream of an operator have reached.
type Watermark struct {
	// Time is zero until every partition has either received a record or become idle.
	Time time.Time
	// Topic and Partition identify the partition that is holding the watermark back. Topic is "" if all partitions are
	// idle, or if no result depends on the watermark.
	Topic     string
	Partition int32
}

// Watermark returns an operator's watermark as of the last commit. Use it to find out why a window hasn't closed. It
// fails the test if there is no such operator.
func (d *Driver) Watermark(operator string) Watermark {
	d.t.Helper()
	g := status.NewGraph(d.plan, appID)
	o := g.Operator(operator)
	if o == nil {
		d.t.Fatalf("streamtest: the topology has no operator %q: use the name of a store, or name the operator with topology.Named", operator)
		return Watermark{}
	}
	for _, h := range d.hosts {
		for _, t := range h.Tasks() {
			t.Operators.Watermarks(func(w plan.OperatorWatermark) {
				g.Operator(w.Operator).AddWatermark(status.NewWatermark(w, t.ID.Partition))
			})
		}
	}
	g.FindHolders()
	switch {
	case o.Watermark == nil:
		return Watermark{}
	case o.Watermark.HeldBy == nil:
		return Watermark{Time: o.Watermark.Time}
	}
	return Watermark{o.Watermark.Time, o.Watermark.HeldBy.Topic, o.Watermark.HeldBy.Partition}
}
