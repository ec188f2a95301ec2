package console

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestRebuildIsPartOfItsApp(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	f.produce("sales", 3, func(int) (int, record.Record) { return 0, record.Record{Key: []byte("k"), Value: []byte("v")} })
	held, release := context.WithCancel(t.Context())
	defer release()
	counting := func(version int) *topology.Topology {
		top := topology.New()
		top.From(topology.NewTopic("sales", serde.String, serde.String)).Filter(func(string) bool {
			if version == 2 {
				<-held.Done()
			}
			return true
		}).GroupByKey().Count("totals", topology.Version(version))
		return top
	}
	expect := func(state string, processes int) {
		t.Helper()
		await.True(t, "the only app is "+state+" without problems", func() bool {
			d := get[appsData](f, "/apps")
			return len(d.Apps) == 1 && d.Apps[0].State == state && d.Apps[0].Processes == processes && len(d.Problems) == 0
		})
	}
	old, stopOld := f.runApp("shop", counting(1))
	must(t, old.EndInput(t.Context()))
	f.run("shop", counting(2))
	f.until("/apps/shop", "0 of 3 waiting records")
	expect("rebuilding", 1)

	stopOld()
	f.until("/apps/shop", "the output is paused")
	expect("rebuilding", 0)
	release()
	expect("running", 1)
}

func TestAppShowsTheEstimateAndProblemsOfItsRebuild(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.pretend("shop", "old", fakePort(t, `{"state": "running"}`))
	f.pretend("shop-rebuild-0123abcd", "new", fakePort(t, `{"state": "running", "problems": [{"kind": "failing-tasks", "count": 1}],
		"rebuild": {"stores": ["totals"], "progress": {"total": 500, "left": 300, "seconds_left": 20}}}`))
	page := f.until("/apps/shop", "Rebuilding totals.")
	for _, want := range []string{"200 of 500 waiting records", "About " + duration(20_000) + " left", "Rebuild: Errors have stopped 1 task"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}

func TestRunningAppShowsWhatItsLastDeployRebuilt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("shop-plan", 1)
	m := &manifest.Manifest{Format: manifest.Format, App: "shop"}
	m.Generation = 1
	m.Entries = []manifest.Entry{{Place: "store totals", Generation: 1, Verified: &manifest.Finding{Lost: 2, MissedUntil: plan.NoTime}}}
	manifest, err := m.Encode()
	must(t, err)
	must(t, plantopic.Write(t.Context(), f.client, "shop", "shop/lifecycle/1/a", []byte(`{"generation":1,"manifest":`+string(manifest)+"}"), time.Now()))
	f.pretend("shop", "p", fakePort(t, `{"state": "running"}`))
	await.True(t, "the page of the running app has the finding", func() bool {
		_, page := f.send("/apps/shop", nil)
		return strings.Contains(page, "lacks 2 records that only failed in the rebuild") && !strings.Contains(page, "be checked")
	})
}

func TestAnotherVersionIsShownApart(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	counting := func(stores ...string) *topology.Topology {
		top := topology.New()
		sales := top.From(topology.NewTopic("sales", serde.String, serde.String))
		for _, name := range stores {
			sales.GroupByKey().Count(name)
		}
		return top
	}
	old, _ := f.runApp("shop", counting("totals"))
	must(t, old.EndInput(t.Context()))
	f.run("shop", counting("totals", "added"))
	var d tasksData
	await.True(t, "the next version is prepared", func() bool {
		d = get[tasksData](f, "/apps/shop/tasks")
		return d.Deploy != nil && d.Deploy.Prepared == 1
	})
	if d.Deploy.Serving != 1 || len(d.Tasks) != 1 || len(d.Processes) != 2 || d.Processes[1].State != "prepared" {
		t.Errorf("the tasks page has %+v", d)
	}
	f.until("/apps/shop", "1 serving, 1 prepared")
	if page := f.until("/apps/shop/operators", "totals"); strings.Contains(page, "operators/added") {
		t.Errorf("the page has an operator of the next version:\n%s", page)
	}
}
