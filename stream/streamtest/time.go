package streamtest

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/status"
)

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
	switch g.FindHolders(); {
	case o.Watermark == nil:
		return Watermark{}
	case o.Watermark.HeldBy == nil:
		return Watermark{Time: o.Watermark.Time}
	}
	return Watermark{o.Watermark.Time, o.Watermark.HeldBy.Topic, o.Watermark.HeldBy.Partition}
}
