package deploy_test

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// An entity writes to its own commands, which continue after a reset. A stream that writes to them begins again.
func TestOutputsKnowEachWriterOfATopic(t *testing.T) {
	source, sink := prop.Properties{Role: prop.Source}, prop.Properties{Role: prop.Sink}
	m := &manifest.Manifest{
		Topics: []manifest.Topic{{Topic: "commands", Operator: "ticks", Role: "sink"}},
		Stores: []manifest.Store{{Permanent: true, Sources: []string{"commands"}}},
		Operators: []manifest.Operator{
			{Name: "entity", Properties: source, Topic: "commands"}, {Name: "ticks", Properties: sink, Topic: "commands", Inputs: []string{"entity"}},
			{Name: "sales", Properties: source, Topic: "sales"}, {Name: "awards", Properties: sink, Topic: "commands", Inputs: []string{"sales"}},
		},
	}
	if got := m.Outputs(); !slices.Equal(got, []string{"topic commands"}) {
		t.Errorf("the outputs are %q", got)
	}
	m.Operators = m.Operators[:2]
	if m.Outputs() != nil {
		t.Errorf("without the stream the outputs are %q", m.Outputs())
	}
}
