package deploy_test

import (
	"context"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type textStream = topology.Stream[string, string]

var (
	in     = topology.NewTopic("in", serde.String, serde.String)
	counts = topology.NewTopic("counts", serde.String, serde.Int64)
)

func keepFirst(a, _ string) string { return a }
func plus(a, b int64) int64        { return a + b }

func echoCall(_ context.Context, r *topology.Record[string, string]) (string, error) {
	return r.Value, nil
}

func planOf(t *testing.T, top *topology.Topology) *plan.Physical {
	t.Helper()
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return plan.Open(built)
}

// manifestOf describes a topology that runs as the app "app".
func manifestOf(t *testing.T, top *topology.Topology) *manifest.Manifest {
	t.Helper()
	return manifest.New(planOf(t, top), "app", nil)
}

// stored returns a manifest as the next deploy would read it.
func stored(t *testing.T, m *manifest.Manifest) *manifest.Manifest {
	t.Helper()
	encoded, err := m.Encode()
	if err != nil {
		t.Fatal(err)
	}
	decoded, err := manifest.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	return decoded
}
