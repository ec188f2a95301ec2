package topology_test

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

func golden(t *testing.T, name, got string) {
	t.Helper()
	path, got := filepath.Join("testdata", name), withoutSites(got)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
	}
}

type request struct {
	At    time.Time
	Route string
}

func (r request) time() time.Time { return r.At }
func (r request) route() string   { return r.Route }

type routeStats struct{ Requests int }

func (s routeStats) add(request) routeStats { return routeStats{s.Requests + 1} }

// webTopology is the topology of the README with some additions.
func webTopology() *topology.Topology {
	t := topology.New()
	httpRequests := topology.NewTopic("http-requests", serde.String, serde.JSON[request]())
	rollups := topology.NewTopic("rollups", serde.Windowed(serde.String, time.Minute), serde.JSON[routeStats]())
	requests := t.From(httpRequests, topology.EventTime(request.time), topology.OnError(topology.DeadLetter("bad-requests")))
	byRoute := requests.GroupBy("by-route", request.route)
	stats := byRoute.Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).Aggregate("route-stats", routeStats.add, topology.OnWindowClose())
	stats.To(rollups)
	slow := requests.Filter(func(r request) bool { return r.Route == "/slow" }, topology.Named("slow"))
	slow.GroupByKey().Count("slow-requests").To(counts)
	return t
}

func TestDescribe(t *testing.T) {
	p, err := webTopology().Build()
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "describe.txt", p.Describe())
	golden(t, "describe.dot", p.DOT())
	golden(t, "describe.mmd", p.Mermaid())
	text, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "describe.json", string(text)+"\n")
	var trace strings.Builder
	if _, err := topology.BuildWithTrace(webTopology(), &trace); err != nil {
		t.Fatal(err)
	}
	golden(t, "trace.txt", trace.String())
}

// Adding an operator without a store renames no store and no topic.
func TestNamesLast(t *testing.T) {
	build := func(more bool) string {
		top := topology.New()
		s := top.From(in)
		if more {
			s = s.Filter(func(string) bool { return true })
			s.Filter(func(string) bool { return true }).To(out)
		}
		g := s.GroupBy("by-value", func(v string) string { return v })
		g.Count("n").To(counts)
		var names []string
		for _, part := range content(t, top).SubTopologies {
			for _, source := range part.Sources {
				names = append(names, source.FullName("app"))
			}
			for _, store := range part.Stores {
				names = append(names, store.Name)
			}
		}
		return strings.Join(names, " ")
	}
	if plain, more := build(false), build(true); plain != more || plain != "in app-by-value-repartition n" {
		t.Errorf("%s\n%s", plain, more)
	}
}

// A table can have the same name as its topic.
func TestTableNamedLikeItsTopic(t *testing.T) {
	top := topology.New()
	people := topology.NewTopic("people", serde.String, serde.String)
	top.From(people).ToTable("people")
	text, err := top.Describe()
	if err != nil || !strings.Contains(text, "people.from") {
		t.Errorf("the topology is %s, %v", text, err)
	}
}

// secret is a type that its default serde cannot store.
type secret struct{ length int }

func TestMistakes(t *testing.T) {
	top := topology.New()
	s := top.From(in, topology.EventTime(request.time))
	top.From(topology.Topic[string, string]{Name: "half", Key: serde.String})
	s.Filter(nil)
	s.MapValues[int](nil, topology.Named("lengths"))
	lengths := s.MapValues(func(v string) secret { return secret{len(v)} })
	lengths.GroupByKey().Reduce("longest", func(a, _ secret) secret { return a })
	s.GroupBy[int]("by-nothing", nil, topology.Partitions(-1), topology.KeySerde(serde.String))
	g := s.GroupByKey()
	g.Window(topology.Tumbling(time.Microsecond)).Count("tiny")
	g.Window(topology.Hopping(time.Second, time.Minute)).Count("wide")
	g.Window(topology.Tumbling(time.Second).Grace(-1)).Count("graceless")
	g.Window(topology.Tumbling(time.Minute)).Count("short", topology.Retention(time.Second))
	g.Aggregate("wrong", func(n int64, _ string) int64 { return n }, topology.ValueSerde(serde.String))
	s.Merge(topology.New().From(in))
	_, err := top.Build()
	golden(t, "mistakes.txt", err.Error()+"\n")

	// These mistakes are found by the passes.
	top = topology.New()
	s = top.From(in)
	top.From(in)
	s.GroupByKey().Count("n")
	s.GroupByKey().Reduce("n", func(a, _ string) string { return a })
	s.GroupByKey().Count("per/user")
	_, err = top.Build()
	golden(t, "mistakes-names.txt", err.Error()+"\n")

	top = topology.New()
	s = top.From(in)
	s.GroupByKey().Count("old")
	s.GroupByKey().Count("new", topology.Formerly("old"))
	s.GroupByKey().Count("one", topology.Formerly("both"))
	s.GroupByKey().Count("other", topology.Formerly("both"))
	s.GroupByKey().Count("same", topology.Formerly("same"))
	s.GroupByKey().Count("slash", topology.Formerly("a/b"))
	s.GroupByKey().Count("empty", topology.Formerly(""))
	s.Repartition("placed", topology.Formerly("new"))
	_, err = top.Build()
	golden(t, "mistakes-former-names.txt", err.Error()+"\n")

	top = topology.New()
	s = top.From(in)
	rekeyed := s.SelectKey(func(v string) string { return v })
	rekeyed.GroupByKey().Count("n")
	rekeyed.ToTable("rows")
	s.SelectKey(func(v string) secret { return secret{len(v)} }).Repartition("secrets")
	_, err = top.Build()
	golden(t, "mistakes-keys.txt", err.Error()+"\n")

	var mistakes *bridge.BuildError
	if !errors.As(err, &mistakes) || len(mistakes.Mistakes) != 3 {
		t.Errorf("%T with %v", err, mistakes)
	}
	if _, err := topology.New().Describe(); err == nil || err.Error() != "topology: 1 mistake in the program:\n\tthe topology reads no topic: begin with From" {
		t.Errorf("error %v", err)
	}
}
