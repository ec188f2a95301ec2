package topology_test

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

func TestBuildRejectsUndeclaredProperties(t *testing.T) {
	e := run.Extension{Name: "new", Kind: "gadget", Format: "bytes", Key: serde.String, Value: serde.String}
	e.Properties = prop.Pure(prop.Step, prop.ByKey, prop.Records)
	e.Properties.Holds = ""
	e.Properties.Clock = ""
	top := topology.New()
	topology.Extend[string](top.From(topology.NewTopic("in", serde.String, serde.String)), new(sealed.New(e)))
	const want = "this gadget does not declare its Holds, Clock, Routing"
	if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
