package deploy_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// chainOf returns the plan of a program that passes a stream through some steps.
func chainOf(t *testing.T, steps string) *manifest.Manifest {
	top := topology.New()
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	s := top.From(in)
	rows := top.From(text("rows")).ToTable("table")
	source := s
	all := func(string) bool { return true }
	for step := range strings.FieldsSeq(steps) {
		switch kind, name, _ := strings.Cut(step, ":"); kind {
		case "filter":
			s = s.Filter(all)
		case "named":
			s = s.Filter(all, topology.Named(name))
		case "key":
			s = s.SelectKey(strings.ToUpper)
		case "repartition":
			s = s.Repartition(name)
		case "call":
			s = s.MapValuesAsync("call", echoCall)
		case "lookup":
			s = s.JoinTable(rows, keepFirst, topology.Named(name))
		case "last":
			s = s.GroupByKey().Last("last").Stream()
		case "count":
			s.GroupBy("by-value", strings.ToLower).Count("count")
		case "hourly":
			s = s.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Last("hourly", topology.OnWindowClose()).Stream().
				Map(func(k topology.WindowedKey[string], v string) (string, string) { return k.Key, v })
		case "table":
			s = s.ToTable("own").Stream()
		case "suppress":
			s = s.ToTable("own").Suppress("suppress", topology.UntilTimeLimit(time.Hour)).Stream()
		case "mapped-suppress":
			s = s.ToTable("own").MapValues(strings.ToUpper).Suppress("suppress", topology.UntilTimeLimit(time.Hour)).Stream()
		case "timers":
			out := topology.NewOutput("fired", serde.String, serde.String).SameKeys()
			timers := topology.NewTimers("timers", serde.String, serde.String, func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
				return out.Forward(c, r.Key, r.Value)
			})
			s = s.Process(topology.Processor[string, string]{Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{out},
				Process: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
					return timers.Set(c, r.Key, r.Time.Add(time.Hour), r.Value)
				}}).Output(out)
		case "map":
			s = s.MapValues(strings.ToUpper)
		case "peek":
			s = s.Peek(func(string) {})
		case "from":
			s = top.From(text(name))
		case "merge":
			s = s.Merge(top.From(text(name)))
		case "to":
			s.To(text(name))
		case "branch":
			s = source
		default:
			t.Fatalf("unknown step %s", step)
		}
	}
	return manifestOf(t, top)
}

// placesToDrain returns the places of one plan that must be empty before another one starts.
func placesToDrain(old, next *manifest.Manifest) string {
	var places []string
	found := deploy.Compare(old, next)
	for _, p := range old.WaitingPlaces() {
		if slices.ContainsFunc(found, func(d deploy.Difference) bool { return d.Abandons(p) }) {
			places = append(places, p.Operator)
		}
	}
	return strings.Join(places, " ")
}

// If a deploy moves an operator across a repartition, records waiting in that topic would skip the operator or pass
// through it twice.
func TestPlaceMustBeEmptyIfAnOperatorMovesAcrossIt(t *testing.T) {
	for _, c := range []struct {
		one, other, drain string
		share             bool // the two programs have the same structure
	}{
		{"to:a repartition:r to:b", "repartition:r to:a to:b", "r", false},
		{"count repartition:r to:b", "repartition:r count to:b", "r", false},
		{"repartition:r repartition:q to:a", "repartition:q repartition:r to:a", "q r", false},
		{"call key repartition:r to:a", "key repartition:r call to:a", "r call", false},
		{"call key repartition:r to:a", "key call repartition:r to:a", "call", false},
		{"filter repartition:r to:a", "repartition:r filter to:a", "r", false},
		{"named:x repartition:r named:y to:a", "named:y repartition:r named:x to:a", "r", false},
		{"filter to:a branch repartition:r to:a", "branch repartition:r to:a filter to:a", "r", false},
		{"to:a hourly to:b", "hourly to:a to:b", "hourly", false},
		{"named:x hourly to:b", "hourly named:x to:b", "hourly", true},
		{"to:a timers to:b", "timers to:a to:b", "timers", false},
		{"named:x timers to:a", "timers named:x to:a", "timers", true},
		{"mapped-suppress to:a", "suppress map to:a", "suppress", false},
		{"filter call to:a", "call map to:a", "call", false},
		{"call to:a from:x repartition:r to:b", "repartition:r to:a from:x call to:b", "r call", false},
		{"filter repartition:r last to:a", "repartition:r last filter to:a", "r", false},

		{"repartition:r to:a", "repartition:r filter to:a", "", false},
		{"repartition:r to:a", "repartition:r filter to:a to:b", "", false},
		{"filter repartition:r to:a", "filter to:b branch filter repartition:r map to:a", "", false},
		{"merge:x repartition:r to:a", "repartition:r to:a", "", false},
		{"repartition:r filter to:a", "filter repartition:r filter to:a", "", true},
		{"filter key repartition:r to:a", "key filter repartition:r to:a", "", true},
		{"to:a hourly to:b", "to:a hourly to:a to:b", "", false},
		{"filter hourly to:a", "hourly filter to:a", "", true},
		{"call to:a", "count call to:a to:b", "", false},
		{"peek call to:a", "call peek to:a", "", true},
	} {
		one, other := chainOf(t, c.one), chainOf(t, c.other)
		for _, got := range []string{placesToDrain(one, other), placesToDrain(other, one)} {
			if got != c.drain {
				t.Errorf("between %q and %q: drain %q, want %q", c.one, c.other, got, c.drain)
			}
		}
		if share := deploy.Structure(one) == deploy.Structure(other); share != c.share {
			t.Errorf("%q and %q: the same structure is %v", c.one, c.other, share)
		}
	}
}

// If a deploy adds a lookup downstream of a repartition, records waiting in that topic would join against table rows
// that are too new.
func TestPlacesInFrontOfANewCopyOfATableMustBeEmpty(t *testing.T) {
	old := chainOf(t, "lookup:first key repartition:r call repartition:later to:a")
	if got := placesToDrain(old, chainOf(t, "lookup:first key repartition:r call lookup:second repartition:later to:a")); got != "r call" {
		t.Errorf("drain %q", got)
	}
	if got := placesToDrain(old, chainOf(t, "lookup:first lookup:second key repartition:r call repartition:later to:a")); got != "" {
		t.Errorf("drain %q for a lookup without a copy", got)
	}
}

// If a deploy reroutes an input, that input's waiting records would still go to the previous output.
func TestPlaceMustBeEmptyIfOneOfItsInputsGoesElsewhere(t *testing.T) {
	if got := placesToDrain(chainOf(t, "merge:x call to:a"), chainOf(t, "call to:a from:x to:b")); got != "call" {
		t.Errorf("drain %q", got)
	}
	if got := placesToDrain(chainOf(t, "call to:a"), chainOf(t, "from:x call to:b")); got != "call" {
		t.Errorf("drain %q for another input", got)
	}
	if got := placesToDrain(chainOf(t, "merge:x hourly to:a"), chainOf(t, "hourly to:a from:x to:b")); got != "" {
		t.Errorf("drain %q, although the windows only lose an input", got)
	}
}

// Changing the operators between a table and its output must not make the output count as new. Removing a Peek used
// to resend every row, and adding a Suppress used to be refused.
func TestOutputOfATableStaysTheSameWhenItsWayChanges(t *testing.T) {
	ways := []string{"table to:a", "table peek to:a", "table map to:a", "table call to:a", "suppress to:a"}
	for _, was := range ways {
		for _, now := range ways {
			old, next := chainOf(t, was), chainOf(t, now)
			if found := deploy.Compare(old, next); deploy.ClassOf(found) == deploy.Incompatible {
				t.Errorf("from %q to %q: %v", was, now, found)
			}
			next = deploy.NewChange(old, next).Succeed(nil).Manifest()
			if len(deploy.Deployment(next).Backfills) > 0 {
				t.Errorf("from %q to %q: backfills %v", was, now, deploy.Deployment(next).Backfills)
			}
		}
	}
}

func TestOutputCannotGetTheTableInFrontOfItsOwn(t *testing.T) {
	if found := deploy.Compare(chainOf(t, "table filter last to:a"), chainOf(t, "table to:a")); deploy.ClassOf(found) != deploy.Incompatible {
		t.Errorf("differences %v", found)
	}
}

func TestStoreCannotGetOtherKeysFromSelectKey(t *testing.T) {
	one := chainOf(t, "repartition:r last to:a")
	other := chainOf(t, "key repartition:r last to:a")
	if deploy.ClassOf(deploy.Compare(one, other)) != deploy.Incompatible || deploy.ClassOf(deploy.Compare(other, one)) != deploy.Incompatible {
		t.Errorf("differences %v", deploy.Compare(one, other))
	}
}

func TestQueueComesBackWithoutItsDroppedRecords(t *testing.T) {
	for holding, want := range map[string]int{"": 0, "call": 1} {
		with, without := chainOf(t, "call to:a"), chainOf(t, "to:a")
		work := checkpoint.Work{Holding: checkpoint.SetOf(strings.Fields(holding))}
		without = deploy.NewChange(with, without).Succeed(deploy.Commits{"in": {{Offset: 1, Checkpoint: checkpoint.Checkpoint{Work: work}}}}).Manifest()
		if got := deploy.NewComparison(without, with, nil); got.Class != deploy.New || len(got.Change.ReplacedChangelogs()) != want {
			t.Errorf("want %d new changelogs: %v", want, got)
		}
	}
}
