package topology_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestDroppedStoreMustBeGone(t *testing.T) {
	for name, used := range map[string]bool{"counts": true, "former": true, "orders": false, "unknown": false} {
		top := topology.New()
		top.Dropped(name)
		orders := top.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey()
		orders.Count("counts")
		orders.Count("renamed", topology.Formerly("former"))
		_, err := top.Build()
		advised := strings.Contains(fmt.Sprint(err), fmt.Sprintf("remove Dropped(%q)", name))
		if (err != nil) != used || advised != used {
			t.Errorf("with Dropped(%q), Build returns %v", name, err)
		}
	}
}
