package topology_test

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// cartTopology combines the items in a cart and the number of its views.
func cartTopology() *topology.Topology {
	top := topology.New()
	put := top.From(left).GroupByKey()
	looks := top.From(topology.NewTopic("looks", serde.String, serde.Int64)).Repartition("looks-by-key").GroupByKey()
	carts := put.Cogroup(func(cart, item string) string { return cart + item }).
		Cogroup(looks, func(cart string, n int64) string { return cart + strings.Repeat("!", int(n)) })
	carts.Aggregate("carts").To(topology.NewTopic("carts", serde.String, serde.String))
	carts.AggregateIn("windows", topology.Tumbling(10*ms)).To(topology.NewTopic("windows", serde.Windowed(serde.String, 10*ms), serde.String))
	return top
}

func look(key string, at int64) plan.Record {
	return plan.Record{Key: []byte(key), Value: []byte{0, 0, 0, 0, 0, 0, 0, 1}, Timestamp: at}
}

func TestCogroup(t *testing.T) {
	d := newDriver(t, cartTopology())
	d.send("left", rec("ann", "a", 1), rec("bob", "b", 2))
	d.send("looks", look("ann", 3))
	d.commit()
	d.expect("carts: ann=a! @3", "carts: bob=b @2", "windows: ann#0=a! @3", "windows: bob#0=b @2")
	d.restart()
	d.send("looks", look("bob", 11))
	d.send("left", rec("bob", "c", 13), gone("bob", 14))
	d.commit()
	d.expect("carts: bob=b!c @13", "windows: bob#10=!c @13", "dropped by left.group-by-key: null-value")
}

func TestMistakesOfCogroups(t *testing.T) {
	top := topology.New()
	a := top.From(left).GroupByKey()
	one := a.Cogroup[string](nil)
	one.Aggregate("untold", topology.ValueSerde[string](nil))
	one.Cogroup(topology.New().From(right).GroupByKey(), func(a, b string) string { return a + b }).Aggregate("afar")
	rekeyed := top.From(right).SelectKey(func(v string) string { return v }).GroupByKey()
	rekeyed.Cogroup(func(a, b string) string { return a + b }).Aggregate("scattered")
	_, err := top.Build()
	golden(t, "mistakes-cogroups.txt", err.Error()+"\n")
}
