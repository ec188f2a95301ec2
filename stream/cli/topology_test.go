package cli

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestTopologyPlan(t *testing.T) {
	l := newLeat(t)
	app := "shop-" + t.Name()
	describe := func(value string) *manifest.Manifest {
		return &manifest.Manifest{Format: manifest.Format, App: app,
			Topics:       []manifest.Topic{{Topic: "orders", Operator: "orders", Role: "source", Key: "string", Value: "string", Partitions: 4}},
			Repartitions: []manifest.Topic{{Topic: app + "-by-user-repartition", Operator: "by-user", Key: "string", Value: "string", Partitions: 4}},
			Operators:    []manifest.Operator{{Name: "counts", KindLabel: "count", Store: "counts"}},
			Stores: []manifest.Store{{Name: "counts", Operator: "counts", KindLabel: "count", Kind: "key-value", Key: "string", Value: value,
				Changelog: app + "-counts-changelog", Partitions: 4, Permanent: true}}}
	}
	file := func(m *manifest.Manifest) string {
		data, err := m.Encode()
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(t.TempDir(), "plan.json")
		if err := os.WriteFile(name, data, 0o644); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for _, test := range []struct {
		args []string
		want string
	}{
		{nil, "--app is missing"},
		{[]string{"--app", app}, "has no plan in the cluster"},
		{[]string{"--file", filepath.Join(t.TempDir(), "none")}, "--file"},
		{[]string{"--file", file(&manifest.Manifest{Format: 7, App: app})}, "it has format 7"},
		{[]string{"--file", file(describe("int64")), "--app", "other"}, `it is the plan of app "` + app},
	} {
		if _, err := l.Try(t.Context(), "", append([]string{"topology", "plan"}, test.args...)...); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: error %v, want %q", test.args, err, test.want)
		}
	}
	if out := l.Run("", "topology", "plan", "--file", file(describe("int64"))); !strings.Contains(out, "has not run yet") {
		t.Errorf("compared with nothing:\n%s", out)
	}

	l.writePlan(app, describe("int64"))
	for _, topic := range describe("int64").InternalTopics() {
		l.Run("", "topic", "create", topic)
	}
	out := l.Run("", "topology", "plan", "--app", app)
	for _, want := range []string{`app "` + app + `"`, "source", "orders: string -> string; 4 partitions",
		"counts: key-value, string -> int64; count counts; " + app + "-counts-changelog; 4 partitions", "operator by-user"} {
		if !strings.Contains(out, want) {
			t.Errorf("the plan lacks %q:\n%s", want, out)
		}
	}
	var shown manifest.Manifest
	if err := json.Unmarshal([]byte(l.Run("", "topology", "plan", "--app", app, "--json")), &shown); err != nil || shown.Stores[0].Value != "int64" {
		t.Errorf("got %+v, error %v", shown, err)
	}
	if out := l.Run("", "topology", "plan", "--file", file(describe("int64"))); !strings.Contains(out, "is the one that ran last") {
		t.Errorf("compared with itself:\n%s", out)
	}
	var incompatible *IncompatiblePlanError
	out, err := l.Try(t.Context(), "", "topology", "plan", "--file", file(describe("string")))
	if !errors.As(err, &incompatible) || incompatible.ExitCode() != 2 ||
		!strings.Contains(out, `incompatible: operator "counts": store "counts": the serde of its values changed from int64 to string`) {
		t.Errorf("error %v with\n%s", err, out)
	}
	out, err = l.Try(t.Context(), "", "topology", "plan", "--json", "--file", file(describe("string")))
	var compared deploy.Comparison
	if jsonErr := json.Unmarshal([]byte(out), &compared); jsonErr != nil || err == nil || compared.Class != deploy.Incompatible || len(compared.Differences) != 1 {
		t.Errorf("got %+v, errors %v and %v", compared, err, jsonErr)
	}

	// A reset deletes the plan, but keeps the rows of a Permanent store.
	app += "-typed"
	typed := func(value string) *manifest.Manifest {
		m := describe(value)
		m.Stores[0].Types = []plan.StoredType{{Role: "values", Versions: []plan.TypeVersion{{Number: 1, Serde: value}}}}
		return m
	}
	l.writePlan(app, typed("int64"))
	changelog := typed("int64").Stores[0].Changelog
	l.Run("", "topic", "create", changelog)
	l.Run("a row\n", "produce", changelog)
	l.Run("", "app", "reset", app, "--yes", "--accept-lost-records")
	out, err = l.Try(t.Context(), "", "topology", "plan", "--file", file(typed("string")))
	if !errors.As(err, &incompatible) || !strings.Contains(out, "even a reset keeps its rows") {
		t.Errorf("after a reset: error %v with\n%s", err, out)
	}
}

// writePlan writes what an app writes at its start.
func (l *leat) writePlan(app string, m *manifest.Manifest) {
	l.T.Helper()
	data, err := m.Encode()
	if err != nil {
		l.T.Fatal(err)
	}
	c, err := client.New(client.Config{Bootstrap: []string{l.Addr}})
	if err != nil {
		l.T.Fatal(err)
	}
	defer c.Close()
	topic := client.NewTopic{Name: plan.ManifestTopicName(app), Partitions: 1, Replication: 1, Config: map[string]string{"cleanup.policy": "compact"}}
	if err := c.CreateTopics(l.T.Context(), topic); err != nil {
		l.T.Fatal(err)
	}
	p, err := c.NewProducer(l.T.Context(), client.ProducerConfig{})
	if err != nil {
		l.T.Fatal(err)
	}
	defer p.Close()
	to, err := p.Topic(l.T.Context(), topic.Name)
	if err != nil {
		l.T.Fatal(err)
	}
	started := `{"generation":1,"program":"p","manifest":` + string(data) + "}"
	if err := errors.Join(to.Append(0, 1, []byte(app+"/lifecycle/1/a"), []byte(started), nil), p.Flush(l.T.Context())); err != nil {
		l.T.Fatal(err)
	}
}
