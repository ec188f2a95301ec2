package deploy_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// counting returns the manifest of a program that counts the topic "in" in each of the given stores.
func counting(t *testing.T, stores []string, options ...topology.TableOption) *deploy.Manifest {
	t.Helper()
	top := topology.New()
	in := top.From(topology.NewTopic("in", serde.String, serde.String))
	for _, store := range stores {
		in.GroupByKey().Count(store, options...)
	}
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return deploy.NewManifest(plan.Open(built), "app", map[string]int32{"in": 1})
}

// withHeadStart records that a rebuild of the store "n" has read up to offset 100.
func withHeadStart(m *deploy.Manifest) *deploy.Manifest {
	m.HeadStart = deploy.HeadStart{Stores: []string{"n"}, Offsets: map[string][]int64{"in": {100}}}
	return m
}

func committedAt(offset int64) deploy.Commits {
	commits := deploy.Commits{}
	commits.Add("in", 0, offset, checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1}})
	return commits
}

// deployAt deploys a program when the app has reached an offset. The result's Program is the app's next manifest.
func deployAt(t *testing.T, offset int64, old, next *deploy.Manifest) *deploy.Comparison {
	t.Helper()
	compared := deploy.NewComparison(old, next, &deploy.History{Commits: committedAt(offset)})
	if compared.Class == deploy.Incompatible {
		t.Fatal(compared)
	}
	compared.Program.Succeed(old, committedAt(offset))
	return compared
}

func rebuilds(c *deploy.Comparison, store string) bool {
	return c.Rebuild != nil && slices.Contains(c.Rebuild.Stores, store)
}

// A migration changes the structure but keeps the store, which must still skip offsets 60 to 99.
func TestKeptStoreKeepsItsHeadStart(t *testing.T) {
	for name, next := range map[string]*deploy.Manifest{
		"restart":   counting(t, []string{"n"}),
		"migration": counting(t, []string{"n"}, topology.Migrate(2, func(n int64) int64 { return n })),
	} {
		old := withHeadStart(counting(t, []string{"n"}))
		got := deployAt(t, 60, old, next)
		if rebuilds(got, "n") || !reflect.DeepEqual(got.Program.HeadStart, old.HeadStart) {
			t.Errorf("%s: the head start is %v after:\n%s", name, got.Program.HeadStart, got)
		}
	}
}

func TestSecondDeployRebuildsAStoreThatIsStillAhead(t *testing.T) {
	for offset, want := range map[int64]bool{99: true, 100: false} {
		got := deployAt(t, offset, withHeadStart(counting(t, []string{"n"})), counting(t, []string{"n", "other"}))
		if rebuilds(got, "n") != want || len(got.Program.HeadStart.Offsets) > 0 {
			t.Errorf("offset %d: the head start is %v after:\n%s", offset, got.Program.HeadStart, got)
		}
	}
}

func TestStoreRemovedDuringItsHeadStartIsOutdated(t *testing.T) {
	for offset, want := range map[int64]bool{99: true, 100: false} {
		retirement := func(old *deploy.Manifest) uint32 {
			return deployAt(t, offset, old, counting(t, []string{"other"})).Program.RetiredStores[0].Retired.Sum
		}
		both := []string{"n", "other"}
		upToDate := retirement(counting(t, both))
		if got := retirement(withHeadStart(counting(t, both))) != upToDate; got != want {
			t.Errorf("offset %d: outdated is %t, want %t", offset, got, want)
		}
	}
}

// A rebuild writes no dead letters, so it must not process a record that the app will then skip.
func TestDeadLettersPreventAHeadStart(t *testing.T) {
	allows := func(options ...topology.TableOption) bool {
		old := counting(t, []string{"n"}, options...)
		next := counting(t, []string{"n"}, append(options, topology.Version(2))...)
		return deployAt(t, 60, old, next).Rebuild.AllowsHeadStart
	}
	if !allows() {
		t.Error("a plain count has no head start")
	}
	if allows(topology.OnError(topology.DeadLetter("dead"))) {
		t.Error("a count with dead letters has a head start")
	}
}

// A recreated topic has different records at the same offsets, so the store must not skip them.
func TestRecreatedInputEndsAHeadStart(t *testing.T) {
	old := withHeadStart(counting(t, []string{"n"}))
	old.Topics[0].ID = "first"
	next := counting(t, []string{"n"})
	next.Topics[0].ID = "second"
	if got := deployAt(t, 60, old, next).Program.Deployment().HeadStart; len(got.Inputs) > 0 {
		t.Errorf("the head start is %v", got)
	}
}
