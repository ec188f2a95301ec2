package streamtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Keys lie where the topology says that their producers put them, and a join finds them all.
func TestInputOfAnotherPartitioner(t *testing.T) {
	ordersTopic := topology.NewTopic("orders", serde.String, serde.String)
	customersTopic := topology.NewTopic("customers", serde.String, serde.String)
	out := topology.NewTopic("out", serde.String, serde.String)
	for _, by := range []topology.Partitioner{topology.SaramaHash, topology.LibrdkafkaHash, topology.OtherHash} {
		top := topology.New()
		customers := top.From(customersTopic).ToTable("names")
		orders := top.From(ordersTopic, topology.PartitionedBy(by))
		joined := orders.JoinTable(customers, func(order, name string) string { return order + " of " + name })
		joined.To(out)
		orders.To(topology.NewTopic("copy", serde.String, serde.String))
		d := streamtest.New(t, top, streamtest.Partitions(4))
		names := d.Input(customersTopic)
		sent := d.Input(ordersTopic)
		got := d.Output(out)
		at := time.Unix(1e9, 0)
		for i := range 50 {
			names.Send(fmt.Sprint(i), "somebody", at)
		}
		for i := range 50 {
			sent.Send(fmt.Sprint(i), "tea", at)
		}
		if n := len(got.Read()); n != 50 {
			t.Errorf("%s: %d of 50 orders have their customer", by, n)
		}
	}
}
