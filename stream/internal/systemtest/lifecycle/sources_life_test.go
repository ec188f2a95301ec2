package lifecycle_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// command runs the app's program, and returns its output.
func (c *cluster) command(t *topology.Topology, args ...string) string {
	c.Helper()
	var stdout strings.Builder
	p := program.New("shop", t)
	p.Args = append(args, "--bootstrap", c.config.Bootstrap[0], "--data-dir", c.TempDir())
	p.Stdout = &stdout
	p.Stderr = io.Discard
	if err := p.Run(c.Context()); err != nil {
		c.Fatalf("%v: %v\n%s", args, err, &stdout)
	}
	return stdout.String()
}

func TestProgramEndsWithItsFiniteSources(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript(emitEvent("k", "1"), emitEvent("k", "2"))
	s.finite = true
	c.command(copyStream(s), "--plan")
	if found := get(c.client.Topics(t.Context(), "shop-orders-source"))(t); len(found) > 0 {
		t.Error("--plan has created a topic")
	}
	c.command(copyStream(s))
	c.want(c.outputValues(), "1 2")
}

func TestRestartingASourceThatCannotResume(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	c.must(c.runToEnd(copyTable(newScript(emitRow("a", "A"), emitRow("b", "B")))))
	replaced := copyTable(newScript(emitRow("c", "C")))
	p := c.startAndWait(replaced)
	await.True(t, "the source stops", func() bool { return p.hasProblem(status.FailingSource) })
	c.wantError(p.EndInput(t.Context()), "--restart-source orders")
	c.wantError(admin.RestartSource(t.Context(), c.config, "orders"), "the app is running")
	c.must(p.stop())
	c.wantError(admin.RestartSource(t.Context(), c.config, "typo"), "never run a source with this name")
	c.command(replaced, "--restart-source", "orders")
	c.must(c.runToEnd(replaced))
	c.want(c.rows(), "C")
}

func TestDeletedTopicsAreNoticed(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	top := copyTable(newScript(emitRow("a", "A")))
	c.must(c.runToEnd(top))
	c.wantError(c.runToEnd(copyStream(newScript())), "give it a new name")

	c.must(offline.DeleteTopics(t.Context(), c.client, "shop-orders-source-position"))
	c.wantError(c.runToEnd(top), "their position is missing")
	c.must(admin.RestartSource(t.Context(), c.config, "orders"))
	c.must(c.runToEnd(top))

	c.must(offline.DeleteTopics(t.Context(), c.client, "shop-orders-source"))
	c.wantError(c.runToEnd(top), "leat topic delete shop-orders-source-position")
	c.must(offline.DeleteTopics(t.Context(), c.client, "shop-orders-source-position"))
	get(admin.Reset(t.Context(), c.config, admin.ResetOptions{}))(t)
	c.must(c.runToEnd(copyTable(newScript(emitRow("a", "B")))))
	c.want(c.rows(), "B")
}

func TestSourcesContinueAfterRestoresResetsMovesAndRescales(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript()
	top := history(orders, newScript(emitRow("d", "D")), 1)
	order := func(number, want string) {
		t.Helper()
		orders.add(emitEvent("d", number))
		c.must(c.runToEnd(top))
		c.want(c.rows(), want)
	}
	save := func() string {
		dir := t.TempDir()
		get(admin.Save(t.Context(), c.config, dir, admin.SaveOptions{}))(t)
		return dir
	}
	order("1", "1D")
	early := save()
	order("2", "1D+2D")
	get(admin.Restore(t.Context(), c.config, early, admin.RestoreOptions{}))(t)
	order("3", "1D+2D+3D")
	get(admin.Reset(t.Context(), c.config, admin.ResetOptions{}))(t)
	order("4", "1D+2D+3D+4D")

	late := save()
	c = newSourceCluster(t)
	get(admin.Restore(t.Context(), c.config, late, admin.RestoreOptions{}))(t)
	order("5", "1D+2D+3D+4D+5D")
	get(admin.Rescale(t.Context(), get(top.Build())(t), c.config, admin.RescaleOptions{Partitions: 4}))(t)
	order("6", "1D+2D+3D+4D+5D+6D")
}

func TestReplaysAndRebuildsLoadTheSnapshotFirst(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript(emitEvent("a", "1"), emitEvent("a", "2"))
	customers := newScript(emitRow("a", "A"))
	c.must(c.runToEnd(history(orders, customers, 1)))

	orders.add(emitEvent("a", "3"))
	for _, times := range []string{"start..end", "start.." + lastYear.Add(time.Hour).Format(time.RFC3339)} {
		if got := c.command(history(orders, customers, 1), "--replay", times); !strings.Contains(got, "1A+2A") || strings.Contains(got, "3A") {
			t.Errorf("the replay of %s prints:\n%s", times, got)
		}
	}
	c.command(history(orders, customers, 1), "--replay", "start..end", "--diff")
	c.must(c.runToEnd(history(orders, customers, 2)))
	c.want(c.rows(), "1A++2A++3A")
}

func TestAddingATableToAnExistingApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript(emitEvent("a", "1"))
	first := topology.New()
	first.FromSource("orders", orders).GroupByKey().Reduce("history", concat).To(out)
	c.must(c.runToEnd(first))
	orders.add(emitEvent("a", "2"))
	c.must(c.runToEnd(history(orders, newScript(emitRow("a", "A")), 1)))
	c.want(c.rows(), "1+2A")
}

func TestResetAfterARescale(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript(emitEvent("d", "1"))
	customers := newScript(emitRow("d", "D"))
	top := history(orders, customers, 1)
	c.must(c.runToEnd(top))
	get(admin.Rescale(t.Context(), get(top.Build())(t), c.config, admin.RescaleOptions{Partitions: 4}))(t)
	get(admin.Reset(t.Context(), c.config, admin.ResetOptions{}))(t)
	orders.add(emitEvent("d", "2"))
	c.wantError(c.runToEnd(top), "OtherHash")
	c.must(c.runToEnd(history(orders, customers, 1, topology.PartitionedBy(topology.OtherHash))))
	c.want(c.rows(), "1D+2D")
}

func TestWaitingOrdersJoinALaterSnapshot(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript()
	customers := newScript(emitRow("a", "A"))
	order := func(number, want string) {
		t.Helper()
		orders.add(emit(sourceRecord{Key: "a", Value: number, Time: time.Now()}))
		c.must(c.runToEnd(history(orders, customers, 1)))
		c.want(c.rows(), want)
	}
	order("1", "1A")
	customers.add(emitRow("a", "B"))
	order("2", "1A+2B")
	customers.add(truncate, emitRow("a", "C"))
	order("3", "1A+2B+3C")
	customers = newScript(emitRow("a", "D"))
	c.must(admin.RestartSource(t.Context(), c.config, "customers"))
	order("4", "1A+2B+3C+4D")
	if got := c.command(history(orders, customers, 1), "--replay", "start..end"); !strings.Contains(got, "1A+2B+3C+4D") {
		t.Errorf("the replay prints:\n%s", got)
	}
}
