package topology_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// chainOf returns the plan of a program that passes a stream through some steps.
func chainOf(t *testing.T, steps string) *plan.Manifest {
	top := topology.New()
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	s, rows := top.From(in), top.From(text("rows")).ToTable("table")
	source, all := s, func(string) bool { return true }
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
			s = s.GroupByKey().Window(topology.Tumbling(time.Hour)).Last("hourly", topology.OnWindowClose()).Stream().
				Map(func(k topology.WindowedKey[string], v string) (string, string) { return k.Key, v })
		case "to":
			s.To(text(name))
		case "branch":
			s = source
		default:
			t.Fatalf("unknown step %s", step)
		}
	}
	return content(t, top).Manifest("app", nil)
}

// placesToDrain returns the places of one plan that must be empty before another one starts.
func placesToDrain(old, next *plan.Manifest) string {
	var places []string
	found := plan.Compare(old, next)
	for _, p := range old.Places() {
		if slices.ContainsFunc(found, func(d plan.Difference) bool { return d.Abandons(p) }) {
			places = append(places, p.Operator)
		}
	}
	return strings.Join(places, " ")
}

// Records that waited in a repartition topic missed an operator that a deploy had moved in front of it, or passed one twice.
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
		{"filter repartition:r to:a", "repartition:r filter to:a", "r", true},
		{"named:x repartition:r named:y to:a", "named:y repartition:r named:x to:a", "r", true},
		{"filter to:a branch repartition:r to:a", "branch repartition:r to:a filter to:a", "r", true},
		{"to:a hourly to:b", "hourly to:a to:b", "hourly", false},

		{"repartition:r filter to:a", "filter repartition:r filter to:a", "", true},
		{"repartition:r to:a", "repartition:r filter to:a to:b", "", false},
		{"filter key repartition:r to:a", "key filter repartition:r to:a", "", true},
		{"filter repartition:r last to:a", "repartition:r last filter to:a", "", false},
		{"to:a hourly to:b", "to:a hourly to:a to:b", "", false},
	} {
		one, other := chainOf(t, c.one), chainOf(t, c.other)
		for _, got := range []string{placesToDrain(one, other), placesToDrain(other, one)} {
			if got != c.drain {
				t.Errorf("between %q and %q: drain %q, want %q", c.one, c.other, got, c.drain)
			}
		}
		if share := one.Structure() == other.Structure(); share != c.share {
			t.Errorf("%q and %q: the same structure is %v", c.one, c.other, share)
		}
	}
}

// A new lookup behind a repartition gave the unread records there the newest rows of a table that the app had long had.
func TestPlacesInFrontOfANewCopyOfATableMustBeEmpty(t *testing.T) {
	old := chainOf(t, "lookup:first key repartition:r call repartition:later to:a")
	if got := placesToDrain(old, chainOf(t, "lookup:first key repartition:r call lookup:second repartition:later to:a")); got != "r call" {
		t.Errorf("drain %q", got)
	}
	if got := placesToDrain(old, chainOf(t, "lookup:first lookup:second key repartition:r call repartition:later to:a")); got != "" {
		t.Errorf("drain %q for a lookup without a copy", got)
	}
}
