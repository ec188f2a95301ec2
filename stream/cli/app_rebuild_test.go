package cli

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestRebuildIsPartOfItsApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := newLeat(t)
	id := clitest.Name("shop")
	in := clitest.Name("in")
	l.Run("", "topic", "create", in, "--partitions", "1", "--replication-factor", "1")
	l.Run("k=a\nk=b\nk=c\n", "produce", in, "--key-separator", "=")
	held, release := context.WithCancel(t.Context())
	defer release()
	counting := func(version int) *topology.Topology {
		top := topology.New()
		top.From(topology.NewTopic(in, serde.String, serde.String)).Filter(func(string) bool {
			if version == 2 {
				<-held.Done()
			}
			return true
		}).GroupByKey().Count("totals", topology.Version(version))
		return top
	}
	start := func(version int) (stop func()) {
		p, err := counting(version).Build()
		if err != nil {
			t.Fatal(err)
		}
		app, err := stream.New(p, stream.Config{AppID: id, Bootstrap: []string{l.Addr}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { t.Log("the app has ended:", app.Run(ctx)) })
		t.Cleanup(running.Wait)
		return func() { cancel(); running.Wait() }
	}
	expect := func(text string) {
		t.Helper()
		await.True(t, "the description has "+text, func() bool { return strings.Contains(l.Run("", "app", "describe", id), text) })
	}
	stopOld := start(1)
	await.True(t, "the input is processed", func() bool {
		if !strings.Contains(l.Run("", "app", "list"), id) {
			return false
		}
		app := l.describeApp(id)
		return len(app.Sources) > 0 && app.Lag == 0
	})
	stopOld()
	stopNext := start(2)
	expect("rebuilding totals: 0% of 3 waiting records")
	expect("the output is paused")
	if list := l.Run("", "app", "list"); !strings.Contains(list, "rebuilding (0%)") || strings.Contains(list, id+"-rebuild") {
		t.Errorf("the list is:\n%s", list)
	}

	stopOld = start(1)
	// A process is listed as soon as it begins to join. Only its tasks prove that the next version's handover was abandoned.
	await.True(t, "the previous version is back", func() bool {
		serving := l.describeApp(id).Processes
		return len(serving) == 1 && len(serving[0].Tasks) > 0
	})
	release()
	expect("rebuilding totals: caught up")
	expect("deploy: 1 serving, 1 prepared, 0 preparing")
	expect("prepared (another version)")
	stopNext()
	expect("a rebuild has stopped")
	stopOld()
	start(2)
	expect(id + ", running")
	if app := l.describeApp(id); len(app.Rebuilds) > 0 || len(app.Problems) > 0 {
		t.Errorf("after the cutover, the app is %+v", app)
	}

	start(3)
	start(3)
	expect("deploy: 2 serving, 1 superseded")
	expect("a superseded process is still running")
	expect(id + ", running")
}

func TestListShowsTheEstimateOfARebuild(t *testing.T) {
	process := func(total int64) apphealth.Process {
		return apphealth.Process{Status: &status.Status{Rebuild: &report.Rebuild{Progress: report.CatchUp{Total: total, Left: 300, SecondsLeft: 90}}}}
	}
	app := &appJSON{Assessment: apphealth.Assessment{State: "rebuilding"}}
	app.addRebuild(&apphealth.Facts{Processes: []apphealth.Process{process(310), process(500), {}}})
	if got := app.stateWithProgress(); got != "rebuilding (40%, 1m30s left)" {
		t.Errorf("the state is %q", got)
	}
}
