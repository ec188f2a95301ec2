package lifecycle_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
)

// A first start has recorded its manifest, and was killed before it created any changelog. The life with seed 9366 found
// that the next start was refused, as if a deploy had added the delay and the windows.
func TestStartAfterInterruptedFirstStart(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	top := topology.New()
	top.From(in).Delay("later", func(r *topology.Record[string, string]) time.Time { return r.Time }).
		GroupByKey().Window(topology.Tumbling(time.Minute)).Count("counts")
	c := newCluster(t).create(1, in.Name, out.Name)
	if err := plantopic.Create(t.Context(), c.client, plantopic.Describe("shop", -1)); err != nil {
		t.Fatal(err)
	}
	physical := plan.Open(get(top.Build())(c))
	isRefused := func() bool {
		recorded := manifest.New(physical, "shop", nil)
		program := manifest.New(physical, "shop", nil)
		compared := get(plantopic.Compare(t.Context(), c.client, recorded, program, plantopic.CompareOptions{}))(c)
		return compared.Class == deploy.Incompatible
	}
	if isRefused() {
		t.Error("the start is refused, although the app has processed nothing")
	}
	c.send("a")
	c.run(copied(nil))
	if !isRefused() {
		t.Error("the start is accepted, although the new windows would miss a delayed record")
	}
}
