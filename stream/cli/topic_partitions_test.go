package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// An app whose state is partitioned by a topic would lose it when the topic gets more partitions.
func TestAddPartitionsWarnsOfStreamApps(t *testing.T) {
	slow.Extra(t)
	l := newLeat(t)
	orders, clicks := clitest.Name("orders"), clitest.Name("clicks")
	direct := clitest.Name("direct")
	behind := clitest.Name("behind")
	stateless := clitest.Name("stateless")
	l.Run("", "topic", "create", orders, clicks, "--partitions", "2", "--replication-factor", "1")
	for app, group := range map[string]func(*topology.Stream[string, string]) *topology.Grouped[string, string]{
		direct: func(s *topology.Stream[string, string]) *topology.Grouped[string, string] { return s.GroupByKey() },
		behind: func(s *topology.Stream[string, string]) *topology.Grouped[string, string] {
			return s.GroupBy("by-value", func(v string) string { return v })
		},
	} {
		top := topology.New()
		group(top.From(topology.NewTopic(orders, serde.String, serde.String))).Count("totals")
		p, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		l.writePlan(app, manifest.New(plan.Open(p), app, nil))
	}
	running := l.JoinWith(clicks, stateless, "leat-sticky-1", 0, 1)
	if err := running.Commit(t.Context(), map[client.Partition]client.Offset{{Topic: clicks}: {LeaderEpoch: -1}}); err != nil {
		t.Fatal(err)
	}
	l.JoinWith(orders, clitest.Name("other"), "range", 0)

	partitions := func(topic string, want int) {
		t.Helper()
		if out := l.Run("", "topic", "describe", topic, "--json"); strings.Count(out, `"leader_epoch"`) != want {
			t.Errorf("topic %s has not %d partitions: %s", topic, want, out)
		}
	}
	add := func(topic string, flags ...string) ([]string, error) {
		out, err := l.Try(t.Context(), "", append([]string{"topic", "add-partitions", topic, "--total", "4"}, flags...)...)
		var about []string
		for _, line := range strings.Split(out, "\n") {
			if kind, _, ok := strings.Cut(line, ": "); ok && !strings.HasPrefix(line, " ") {
				for _, app := range []string{direct, behind, stateless} {
					if strings.Contains(line, app) {
						about = append(about, kind+" "+app)
					}
				}
			}
		}
		return about, err
	}
	want := []string{"warning " + direct, "note " + behind}
	about, err := add(orders)
	if err == nil || !strings.Contains(err.Error(), "--yes") || !slices.Equal(about, want) {
		t.Errorf("it says %v and fails with %v, want %v and a hint at --yes", about, err, want)
	}
	partitions(orders, 2)
	if about, err := add(orders, "--yes"); err != nil || !slices.Equal(about, want) {
		t.Errorf("--yes: it says %v and fails with %v, want %v", about, err, want)
	}
	partitions(orders, 4)
	if about, err := add(clicks); err != nil || !slices.Equal(about, []string{"note " + stateless}) {
		t.Errorf("no state: it says %v and fails with %v, want a note about %s", about, err, stateless)
	}
	partitions(clicks, 4)
	if about, err := add(orders); err == nil || len(about) > 0 {
		t.Errorf("with as many partitions as there are it says %v and fails with %v, want only the error of the cluster", about, err)
	}
}
