package streamtest

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/memcluster"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/engine/task"
)

// maxEndRounds is far more than the tasks need to come to rest.
const maxEndRounds = 1000

// EndInput does what a program does at the end of its input, see stream.App.EndInput. All partitions are idle at once, so
// watermarks move to the greatest partition time. The windows that are still open then emit provisional results, which have the
// header "leat.provisional". The test can send more records afterwards, as in a later run.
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

// LateRecord is a record that a window or a join of streams has dropped, because its partition had got too far ahead of it.
type LateRecord struct {
	// Partition and Offset are those of the record in its input topic, also behind a repartition.
	Partition int32
	Offset    int64
	// Time is its event time.
	Time time.Time
	// MissingGrace is how much more grace would have kept it.
	MissingGrace time.Duration
}

// Late returns the records that an operator has dropped as late so far, in order.
func (d *Driver) Late(operator string) []LateRecord { return slices.Clone(d.observer.late[operator]) }

// OutOfOrder returns the number of records of a topic that have reached a join or another ordered operator after their turn, as
// in the metric leat_stream_out_of_order_records_total. Each Send is processed at once, so these are the records that the test
// has sent after later ones of other partitions or topics.
func (d *Driver) OutOfOrder(topic string) int { return d.observer.outOfOrder[topic] }

// Watermark is the event time that all partitions in front of an operator have reached, apart from the idle ones.
type Watermark struct {
	// Time is zero while a partition has had no record and is not idle yet.
	Time time.Time
	// Topic and Partition name the partition that holds it back. Topic is "" if all partitions are idle, or if no result
	// depends on the watermark.
	Topic     string
	Partition int32
}

// Watermark returns the watermark of an operator as of the last commit, as the console shows it. It explains why a window has
// not closed. The test fails if the topology has no such operator.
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
