package deploy_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func entryOf(t *testing.T, m *deploy.Manifest, place string) deploy.Entry {
	t.Helper()
	i := slices.IndexFunc(m.Entries, func(e deploy.Entry) bool { return e.Place == place })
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
	manifest *deploy.Manifest
	commits  deploy.Commits
}

func launch(t *testing.T, first job) *history {
	h := &history{T: t}
	h.start(first, nil)
	return h
}

func (h *history) describe(j job) *deploy.Manifest {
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
	return deploy.NewManifest(plan.Open(built), "app", map[string]int32{"in": 1, "more": 1})
}

// start starts the app from scratch. saved is what a reset has left, or nil.
func (h *history) start(j job, saved *deploy.Manifest) {
	h.commits = deploy.Commits{}
	h.manifest = h.describe(j)
	h.manifest.Succeed(h.manifest.FirstPredecessor(saved), nil)
}

func (h *history) read(topic string, offset int64) {
	h.commits.Add(topic, 0, offset, checkpoint.Checkpoint{Task: checkpoint.Task{Commits: 1}})
}

func (h *history) compare(j job) *deploy.Comparison {
	compared := deploy.NewComparison(h.manifest, h.describe(j), &deploy.History{Commits: h.commits})
	for i := range compared.Differences {
		compared.Differences[i].Resumes(h.commits)
	}
	compared.Class = deploy.ClassOf(compared.Differences)
	return compared
}

func (h *history) deploy(j job) {
	h.Helper()
	compared := h.compare(j)
	if compared.Class == deploy.Incompatible {
		h.Fatal(compared)
	}
	compared.Program.Succeed(h.manifest, h.commits)
	encoded, err := compared.Program.Encode()
	if err == nil {
		h.manifest, err = deploy.DecodeManifest(encoded)
	}
	if err != nil || h.manifest.Structure() != compared.Program.Structure() {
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
	ranges := entryOf(t, h.manifest, "store n").Ranges
	if len(ranges) != 2 || ranges[0] != (deploy.Range{Topic: "in"}) || !reflect.DeepEqual(h.manifest.Cuts[ranges[1].Until], deploy.Cut{"more": {40}}) {
		t.Fatalf("the ledger is %+v", h.manifest.Ledger)
	}
	if got := h.compare(job{inputs: "in", version: 2}); got.Class != deploy.Rebuilt || !strings.Contains(got.String(), "without the removed topic more") {
		t.Fatalf("want a rebuild from the remaining input:\n%v", got)
	}

	h.deploy(job{inputs: "in more"})
	if got := entryOf(t, h.manifest, "store n").Ranges; !slices.Equal(got, []deploy.Range{{Topic: "in"}, {Topic: "more"}}) || len(h.manifest.Cuts) > 0 {
		t.Fatalf("the ledger is %+v", h.manifest.Ledger)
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
	end := m.Cuts[entryOf(t, m, "store "+m.RetiredStores[0].Name).End]
	if !reflect.DeepEqual(m.Ledger, before) || !reflect.DeepEqual(end, deploy.Cut{"in": {10}}) {
		t.Fatalf("after a restart, the ledger is %+v", m.Ledger)
	}
	unused := m.UnusedTopics()
	m.Forget(func(topic string) bool { return !slices.Contains(unused, topic) })
	if len(m.Entries) != 1 || len(m.Cuts) > 0 {
		t.Errorf("after a prune, the ledger is %+v", m.Ledger)
	}
}

func TestOutputResumesOnlyWhereItEnded(t *testing.T) {
	with := job{inputs: "in", outputs: "out"}
	without := job{inputs: "in"}
	move := func(h *history) { // the copy has only unread records
		h.manifest.Translate(h.commits, committedAt(0), map[string]deploy.TopicCopy{"in": {}})
		h.read("in", 0)
	}
	for name, c := range map[string]struct {
		then    func(*history)
		resumes bool
	}{
		"at once":      {func(*history) {}, true},
		"after a move": {move, true},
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

// Both ledgers use the same ID for different cuts.
func TestKeptStoreBringsItsCuts(t *testing.T) {
	ledger := func(place string, offset int64) deploy.Ledger {
		return deploy.Ledger{Entries: []deploy.Entry{{Place: place, End: 1}}, Cuts: map[deploy.CutID]deploy.Cut{1: {"in": {offset}}}}
	}
	m := &deploy.Manifest{Ledger: ledger("store rewound", 5)}
	m.KeepStores(new(ledger("store kept", 9)), func(store string) bool { return store == "kept" })
	for place, want := range map[string]int64{"store rewound": 5, "store kept": 9} {
		if got := m.Cuts[entryOf(t, m, place).End]["in"]; !slices.Equal(got, []int64{want}) {
			t.Errorf("%s ends at %v", place, got)
		}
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
	running := deploy.NewManifest(plan.Open(built), "app", nil)
	running.Forget(func(topic string) bool { return !strings.HasSuffix(topic, "-changelog") })
	compared := deploy.NewComparison(running, deploy.NewManifest(plan.Open(built), "app", nil), &deploy.History{Commits: deploy.Commits{}})
	compared.WarnIfIrreversible(nil)
	if text := compared.String(); strings.Contains(text, deploy.Irreversible) {
		t.Error(text)
	}
}
