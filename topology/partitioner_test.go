package topology_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Joins, tables and aggregations of a source with another partitioner read one topic, whose name
// does not depend on them. Other operators read the source.
func TestPartitionedBy(t *testing.T) {
	top := topology.New()
	orders := top.From(topology.NewTopic("orders", serde.String, serde.String), topology.PartitionedBy(topology.SaramaHash))
	customers := top.From(topology.NewTopic("people", serde.String, serde.String)).ToTable("customers")
	orders.JoinTable(customers, func(a, b string) string { return a + b }).Peek(func(string) {})
	orders.GroupByKey().Count("orders-of")
	orders.To(topology.NewTopic("copy", serde.String, serde.String))
	p := content(t, top)
	writer, reader := p.SubTopologies[0], p.SubTopologies[1]
	if len(writer.Sources) != 1 || writer.Sources[0].Keyed || len(writer.Sinks) != 2 || len(writer.Stores) != 0 {
		t.Errorf("the source's part is\n%s", p.Describe())
	}
	if len(reader.Sources) != 2 || !reader.Sources[0].Keyed || reader.Sources[1].FullName("app") != "app-orders-repartition" {
		t.Errorf("the part by key is\n%s", p.Describe())
	}
}

func TestPartitionedByMistakes(t *testing.T) {
	top := topology.New()
	orders := top.From(topology.NewTopic("orders", serde.String, serde.String), topology.Named("in"), topology.PartitionedBy("md5"))
	orders.GroupBy("orders", func(v string) string { return v }).Count("by-value")
	orders.GroupByKey().Count("by-key")
	_, err := top.Build()
	var mistakes *bridge.BuildError
	if !errors.As(err, &mistakes) || len(mistakes.Mistakes) != 2 || !strings.Contains(mistakes.Mistakes[0], "use SaramaHash") ||
		!strings.Contains(mistakes.Mistakes[1], `operator "orders": its repartition topic would collide with the one for source "in"`) {
		t.Error(err)
	}
}
