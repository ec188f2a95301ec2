package deploy_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func entryOf(t *testing.T, m *manifest.Manifest, place manifest.Place) manifest.Entry {
	t.Helper()
	i := slices.IndexFunc(m.Entries, func(e manifest.Entry) bool { return e.Place == place })
	if i < 0 {
		t.Fatalf("the ledger has no %s: %+v", place, m.Entries)
	}
	return m.Entries[i]
}

// job counts its inputs in the store "n", and writes the counts to its outputs. Both lists are separated by spaces.
type job struct {
	inputs, outputs string
	version         int
}

// history is an app whose manifest is encoded and decoded at each deploy.
type history struct {
	*testing.T
	manifest *manifest.Manifest
	commits  deploy.Commits
}

func launch(t *testing.T, first job) *history {
	h := &history{T: t}
	h.start(first, nil)
	return h
}

func (h *history) describe(j job) *manifest.Manifest {
	top := topology.New()
	var all *topology.Stream[string, string]
	for input := range strings.FieldsSeq(j.inputs) {
		s := top.From(topology.NewTopic(input, serde.String, serde.String))
		if all != nil {
			s = all.Merge(s)
		}
		all = s
	}
	counts := all.GroupByKey().Count("n", topology.Version(max(1, j.version)))
	for output := range strings.FieldsSeq(j.outputs) {
		counts.To(topology.NewTopic(output, serde.String, serde.Int64))
	}
	built, err := top.Build()
	if err != nil {
		h.Fatal(err)
	}
	return manifest.New(plan.Open(built), "app", map[string]int32{"in": 1, "more": 1})
}

// start starts the app from scratch. saved is what a reset has left, or nil.
func (h *history) start(j job, saved *manifest.Manifest) {
	h.commits = deploy.Commits{}
	h.manifest = h.describe(j)
	h.manifest = deploy.NewChange(h.manifest.FirstPredecessor(saved), h.manifest).Succeed(nil).Manifest()
}

func (h *history) read(topic string, offset int64) {
	h.commits.Add(topic, 0, offset, checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1}})
}

func (h *history) compare(j job) *deploy.Comparison {
	return deploy.NewComparison(h.manifest, h.describe(j), &deploy.History{Commits: h.commits})
}

func (h *history) deploy(j job) {
	h.Helper()
	compared := h.compare(j)
	if compared.Class == deploy.Incompatible {
		h.Fatal(compared)
	}
	encoded, err := compared.Change.Succeed(h.commits).Manifest().Encode()
	if err == nil {
		h.manifest, err = manifest.Decode(encoded)
	}
	if err != nil || deploy.Structure(h.manifest) != deploy.Structure(compared.Program) {
		h.Fatalf("the manifest doesn't survive its encoding: %v", err)
	}
}

func (h *history) refuses(j job, why string) {
	h.Helper()
	if got := h.compare(j); got.Class != deploy.Incompatible || !strings.Contains(got.String(), why) {
		h.Fatalf("want a refusal with %q:\n%v", why, got)
	}
}

func TestLedgerFollowsAnInputThatLeavesAndReturns(t *testing.T) {
	h := launch(t, job{inputs: "in more"})
	h.read("in", 10)
	h.read("more", 40)
	h.deploy(job{inputs: "in"})
	if got := entryOf(t, h.manifest, "store n").Inputs; !slices.Equal(got, []manifest.Input{{Topic: "in"}, {Topic: "more", IsFormer: true}}) {
		t.Fatalf("the ledger is %+v", h.manifest.Ledger)
	}
	if got := h.compare(job{inputs: "in", version: 2}); got.Class != deploy.Rebuilt || !strings.Contains(got.String(), "without the removed topic more") {
		t.Fatalf("want a rebuild from the remaining input:\n%v", got)
	}

	h.deploy(job{inputs: "in more"})
	if got := entryOf(t, h.manifest, "store n").Inputs; !slices.Equal(got, []manifest.Input{{Topic: "in"}, {Topic: "more"}}) {
		t.Fatalf("the ledger is %+v", h.manifest.Ledger)
	}
	if entryOf(t, h.manifest, "store n").BeganLate {
		t.Error("the store seems to lack records, although its input has continued where it had stopped")
	}
	h.deploy(job{inputs: "in more", version: 2})
}

func TestLedgerKeepsAReplacedStoreUntilItIsPruned(t *testing.T) {
	h := launch(t, job{inputs: "in"})
	h.read("in", 10)
	h.deploy(job{inputs: "in", version: 2})
	before := h.manifest.Ledger
	h.read("in", 20)
	h.deploy(job{inputs: "in", version: 2})
	m := h.manifest
	end := entryOf(t, m, manifest.StorePlace(m.RetiredStores[0].Name)).End
	if !reflect.DeepEqual(m.Ledger, before) || end != manifest.AtLastCut || !reflect.DeepEqual(m.LastCut, manifest.Cut{"in": {10}}) {
		t.Fatalf("after a restart, the ledger is %+v", m.Ledger)
	}
	unused := m.UnusedTopics()
	m.Forget(func(topic string) bool { return !slices.Contains(unused, topic) })
	if len(m.Entries) != 1 {
		t.Errorf("after a prune, the ledger is %+v", m.Ledger)
	}
}

func TestOutputResumesOnlyWhereItEnded(t *testing.T) {
	with := job{inputs: "in", outputs: "out"}
	without := job{inputs: "in"}
	move := func(h *history) { // the copy has only unread records
		h.manifest.Translate(map[string]manifest.TopicCopy{"in": {}})
		h.read("in", 0)
	}
	for name, c := range map[string]struct {
		then    func(*history)
		resumes bool
	}{
		"at once":      {func(*history) {}, true},
		"after a move": {then: move},
		"after input":  {func(h *history) { h.read("in", 11) }, true},
		"after input and a move": {then: func(h *history) {
			h.read("in", 11)
			move(h)
		}},
		"after two resets": {then: func(h *history) {
			h.start(without, h.manifest.LastingFormats().LastingFormats())
			h.read("in", 10)
		}},
		"after a restore": {then: func(h *history) {
			later := h.manifest
			h.manifest = launch(h.T, without).manifest
			h.manifest.Replace(later)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			h := launch(t, with)
			h.read("in", 10)
			h.deploy(without)
			c.then(h)
			if c.resumes {
				h.deploy(with)
			} else {
				h.refuses(with, "has missed the records")
			}
		})
	}
}

// The store "n" is removed, and so is "other" in the next deploy. Undoing both must not let "n" continue as if it were complete.
func TestOnlyTheLastRetiredStoreContinues(t *testing.T) {
	both := counting(t, []string{"n", "other", "kept"})
	both = deploy.NewChange(both.FirstPredecessor(nil), both).Succeed(nil).Manifest()
	second := deployAt(t, 10, both, counting(t, []string{"other", "kept"})).Program
	third := deployAt(t, 20, second, counting(t, []string{"kept"})).Program

	undone := deployAt(t, 20, third, counting(t, []string{"other", "kept"})).Program
	if e := entryOf(t, undone, "store n"); e.End != manifest.Forgotten {
		t.Errorf("the ledger still knows where store n has ended: %+v", e)
	}
	undoneTwice := deployAt(t, 20, undone, counting(t, []string{"n", "other", "kept"}))
	if !rebuilds(undoneTwice, "n") || undoneTwice.Rebuild.Seeds.Has("n") || rebuilds(undoneTwice, "other") {
		t.Errorf("want only store n to be recomputed, from all input:\n%v", undoneTwice)
	}
}

func TestLedgerOfLeat02IsConverted(t *testing.T) {
	m, err := manifest.Decode([]byte(`{"format": 3, "app": "app", "ledger": {
		"cuts": {"1": {"in": [10]}, "2": {"in": [20]}, "3": {"more": [5]}},
		"entries": [
			{"place": "store caught-up", "rebuilt": "all", "generation": 3, "missed_until": -1,
				"unread": [{"first": 0, "last": 1}], "rollbacks": [{"generation": 3, "first_undone": 2}]},
			{"place": "store first", "missed_until": -1, "end": 1},
			{"place": "store kept", "missed_until": -1, "ranges": [{"topic": "in", "from": 1}, {"topic": "more", "until": 3}]},
			{"place": "store last", "missed_until": -1, "end": 2}]}}`))
	if err != nil {
		t.Fatal(err)
	}
	want := manifest.Ledger{LastCut: manifest.Cut{"in": {20}}, Entries: []manifest.Entry{
		{Place: "store caught-up", MissedUntil: plan.NoTime, Rebuilt: manifest.SomeRecords, Generation: 3},
		{Place: "store first", MissedUntil: plan.NoTime, End: manifest.Forgotten},
		{Place: "store kept", MissedUntil: plan.NoTime, BeganLate: true, Inputs: []manifest.Input{{Topic: "in"}, {Topic: "more", IsFormer: true}}},
		{Place: "store last", MissedUntil: plan.NoTime, End: manifest.AtLastCut},
	}}
	if !reflect.DeepEqual(m.Ledger, want) {
		t.Errorf("the ledger is %+v", m.Ledger)
	}
	encoded, err := m.Encode()
	if err == nil {
		m, err = manifest.Decode(encoded)
	}
	if err != nil || !reflect.DeepEqual(m.Ledger, want) {
		t.Errorf("after another start, the ledger is %+v: %v", m, err)
	}
}

// A first start can be killed between recording its plan and creating its changelogs.
func TestNoRollbackIsPlannedToMissingStores(t *testing.T) {
	top := topology.New()
	table := top.From(topology.NewTopic("in", serde.String, serde.String)).ToTable("rows")
	table.GroupRows("by-value", func(_, v string) (string, string) { return v, v }).Count("n")
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	running := manifest.New(plan.Open(built), "app", nil)
	running.Forget(func(topic string) bool { return !strings.HasSuffix(topic, "-changelog") })
	compared := deploy.NewComparison(running, manifest.New(plan.Open(built), "app", nil), &deploy.History{Commits: deploy.Commits{}})
	compared.JudgeRollback(nil)
	if text := compared.String(); strings.Contains(text, deploy.Irreversible) {
		t.Error(text)
	}
}
