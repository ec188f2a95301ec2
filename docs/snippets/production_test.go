package snippets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

func productionFile(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("../operations/app", name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestProgramsAcceptTheArgumentsOfTheManifest(t *testing.T) {
	var entrypoint []string
	if err := json.Unmarshal(regexp.MustCompile(`(?m)^ENTRYPOINT (.*)`).FindSubmatch(productionFile(t, "Dockerfile"))[1], &entrypoint); err != nil {
		t.Fatal(err)
	}
	var set struct {
		Spec struct {
			Template struct {
				Spec struct{ Containers []struct{ Args []string } }
			}
		}
	}
	documents := strings.Split(string(productionFile(t, "kubernetes.yaml")), "\n---\n")
	if err := yaml.Unmarshal([]byte(documents[len(documents)-1]), &set); err != nil {
		t.Fatal(err)
	}
	p := program.New("orders", topology.New())
	p.Args = slices.Concat(entrypoint[1:], set.Spec.Template.Spec.Containers[0].Args)
	p.Stderr = io.Discard
	if err := p.CheckArgs(); err != nil {
		t.Errorf("%q: %v", p.Args, err)
	}
}

type (
	door    struct{}
	knock   struct{}
	knocked struct{}
)

// watchedProgram returns a program that has something to show in each panel of the dashboard.
func watchedProgram() *program.Program {
	doors := eventsource.New[door]("doors").Event(func(d door, _ knocked) door { return d }).
		Command(func(_ door, d *eventsource.Decision, _ knock) error { return d.Record(knocked{}) })
	words := topology.NewTopic("words", serde.String, serde.String)
	t := topology.New()
	eventsource.Add(t, doors)
	t.From(words).MapValuesAsync("check", func(_ context.Context, r *topology.Record[string, string]) (string, error) {
		if r.Value == "bad" {
			return "", errors.New("a bad word")
		}
		return r.Value, nil
	}, topology.OnError(topology.Skip())).GroupBy("by-word", strings.ToLower).Count("counts").ToSink("rows", &sinktest.Target[string, int64]{})
	return program.New("orders", t, program.Go(func(ctx context.Context, r *program.Running) (err error) {
		client := doors.Client(r.Config, r.App)
		defer client.Close()
		for ; err == nil; time.Sleep(50 * time.Millisecond) {
			_, err = client.Send(ctx, "front", knock{})
			err = errors.Join(err, r.App.Writer(words).Write(ctx, "ann", "good"), r.App.Writer(words).Write(ctx, "bob", "bad"))
		}
		return err
	}))
}

func TestEachQueryOfTheDashboardHasAnAnswer(t *testing.T) {
	t.Parallel()
	slow.Test(t) // Prometheus takes five seconds to find its targets
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip(err)
	}
	var dashboard struct {
		Templating struct {
			List []struct{ Name, Query string }
		}
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	if err := json.Unmarshal(productionFile(t, "dashboard.json"), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard has no panels: %v", err)
	}
	app := brokertest.FreeAddress(t)
	server := brokertest.FreeAddress(t)
	dir := t.TempDir()
	p := watchedProgram()
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", app}
	p.Stderr = io.Discard
	ended := make(chan error)
	go func() { ended <- p.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	config := fmt.Sprintf("scrape_configs: [{job_name: apps, scrape_interval: 1s, static_configs: [{targets: [%q]}]}]", app)
	if err := os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	prometheus := exec.CommandContext(t.Context(), "prometheus", "--config.file", dir+"/prometheus.yml", "--storage.tsdb.path", dir+"/data", "--web.listen-address", server)
	if err := prometheus.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = prometheus.Wait() }) // the context has killed it

	// A default value in a query would mask a misspelled metric name.
	expand := strings.NewReplacer("$app", "orders", "$__rate_interval", "1m",
		" or vector(0)", "", ` or 0 * count(leat_stream_start_time_seconds{app="$app"})`, "")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			awaitSeries(t, server, expand.Replace(target.Expr), target.LegendFormat)
		}
	}
	choices := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(dashboard.Templating.List[1].Query)
	awaitSeries(t, server, choices[1], "{{"+choices[2]+"}}")
}

// awaitSeries waits until a query returns a series with every label that the legend uses.
func awaitSeries(t *testing.T, server, query, legend string) {
	t.Helper()
	await.True(t, fmt.Sprintf("%s has a result for the legend %s", query, legend), func() bool {
		response, err := http.PostForm("http://"+server+"/api/v1/query", url.Values{"query": {query}})
		if err != nil {
			return false
		}
		defer response.Body.Close()
		var answer struct {
			Error string
			Data  struct {
				Result []struct {
					Metric map[string]string
					Value  [2]any
				}
			}
		}
		_ = json.NewDecoder(response.Body).Decode(&answer) // while Prometheus starts, it answers with text
		if response.StatusCode == http.StatusBadRequest {
			t.Fatalf("%s: %s", query, answer.Error)
		}
		labels := regexp.MustCompile(`{{(\w+)}}`).FindAllStringSubmatch(legend, -1)
		for _, series := range answer.Data.Result {
			if series.Value[1] != "NaN" && !slices.ContainsFunc(labels, func(l []string) bool { return series.Metric[l[1]] == "" }) {
				return true
			}
		}
		return false
	})
}
