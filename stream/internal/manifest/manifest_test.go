package manifest_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type request struct {
	At    time.Time
	Route string
}

func (r request) time() time.Time { return r.At }
func (r request) route() string   { return r.Route }

type routeStats struct{ Requests int }

func (s routeStats) add(request) routeStats { return routeStats{s.Requests + 1} }

var (
	in     = topology.NewTopic("in", serde.String, serde.String)
	counts = topology.NewTopic("counts", serde.String, serde.Int64)
)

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

// The manifest must stay the same, byte for byte. If it changed, existing apps would refuse to start.
func TestManifest(t *testing.T) {
	top := topology.New()
	httpRequests := topology.NewTopic("http-requests", serde.String, serde.JSON[request]())
	rollups := topology.NewTopic("rollups", serde.Windowed(serde.String, time.Minute), serde.JSON[routeStats]())
	requests := top.From(httpRequests, topology.EventTime(request.time), topology.OnError(topology.DeadLetter("bad-requests")))
	byRoute := requests.GroupBy("by-route", request.route)
	stats := byRoute.Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).Aggregate("route-stats", routeStats.add, topology.OnWindowClose())
	stats.To(rollups)
	slow := requests.Filter(func(r request) bool { return r.Route == "/slow" }, topology.Named("slow"))
	slow.GroupByKey().Count("slow-requests").To(counts)

	partitions := map[string]int32{"http-requests": 4, "web-by-route-repartition": 4, "counts": 1}
	encoded, err := manifest.New(planOf(t, top), "web", partitions).Encode()
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	if err := json.Indent(&got, encoded, "", "  "); err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile("testdata/manifest.json")
	if err != nil {
		t.Fatal(err)
	}
	if got.String()+"\n" != string(want) {
		t.Errorf("got\n%s\nwant\n%s", &got, want)
	}
}

func TestExpectationsAreNotInTheManifest(t *testing.T) {
	describe := func(ofInput, ofWindows []topology.Expectation) *manifest.Manifest {
		top := topology.New()
		top.From(in).Expect(ofInput...).
			GroupBy("by-value", topology.Identity).Window(topology.Tumbling(time.Minute)).Count("counts").Expect(ofWindows...)
		return manifestOf(t, top)
	}
	with := describe([]topology.Expectation{topology.RecordsEvery(time.Hour)}, []topology.Expectation{topology.LateAtMost(0)})
	if !reflect.DeepEqual(with, describe(nil, nil)) {
		t.Error("the expectations have changed the manifest")
	}
}

// A comparison looks up each operator's topic and inputs, and would panic without them.
func TestManifestWithDanglingReferencesIsMalformed(t *testing.T) {
	top := topology.New()
	top.From(in).GroupByKey().Count("counts").To(counts)
	for name, edit := range map[string]func(*manifest.Manifest){
		"an input":    func(m *manifest.Manifest) { m.Topics = slices.DeleteFunc(m.Topics, hasRole(manifest.Source)) },
		"an output":   func(m *manifest.Manifest) { m.Topics = slices.DeleteFunc(m.Topics, hasRole(manifest.Sink)) },
		"an operator": func(m *manifest.Manifest) { m.Operators[0].Inputs = []string{"unknown"} },
	} {
		m := manifestOf(t, top)
		edit(m)
		encoded, err := m.Encode()
		if err == nil {
			_, err = manifest.Decode(encoded)
		}
		if !errors.Is(err, manifest.ErrMalformed) {
			t.Errorf("without %s: %v", name, err)
		}
	}
}

func hasRole(role manifest.Role) func(manifest.Topic) bool {
	return func(t manifest.Topic) bool { return t.Role == role }
}
