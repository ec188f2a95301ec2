package deploy_test

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// counting returns the manifest of a program that counts the topic "in" in each of the given stores.
func counting(t *testing.T, stores []string, options ...topology.TableOption) *manifest.Manifest {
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
	return manifest.New(plan.Open(built), "app", map[string]int32{"in": 1})
}

func committedAt(offset int64) deploy.Commits {
	commits := deploy.Commits{}
	commits.Add("in", 0, offset, checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1}})
	return commits
}

// deployAt deploys a program when the app has reached an offset. The result's Program is the app's next manifest.
func deployAt(t *testing.T, offset int64, old, next *manifest.Manifest) *deploy.Comparison {
	t.Helper()
	compared := deploy.NewComparison(old, next, &deploy.History{Commits: committedAt(offset)})
	if compared.Class == deploy.Incompatible {
		t.Fatal(compared)
	}
	compared.Program = compared.Change.Succeed(committedAt(offset)).Manifest()
	return compared
}

func rebuilds(c *deploy.Comparison, store string) bool {
	return c.Rebuild != nil && slices.Contains(c.Rebuild.Stores, store)
}

// If Leat 0.1 has rebuilt a store, 0.2 gives the store's entry no generation.
func TestRebuildThatPredatesTheLedger(t *testing.T) {
	stores := []string{"n"}
	old := counting(t, stores)
	old.Entries = []manifest.Entry{{Place: "store n", MissedUntil: plan.NoTime, Rebuilt: manifest.SomeRecords}}
	caughtUp := deployAt(t, 100, old, counting(t, stores))
	marked := &plan.Record{Headers: []plan.Header{{Key: plan.HeaderTime, Value: []byte{16, 0, 0, 0, 0}}}}
	if got := deploy.Deployment(caughtUp.Program).RebuiltIn["n"]; rebuilds(caughtUp, "n") || got == 0 || got != plan.StampOf(marked).RebuiltIn {
		t.Errorf("the store doesn't continue by skipping the marked records in flight:\n%s", caughtUp)
	}
	if skipping := deploy.Deployment(caughtUp.Program).Recomputed; len(skipping) > 0 {
		t.Errorf("%v would skip dead letters from after the rebuild", skipping)
	}
}
