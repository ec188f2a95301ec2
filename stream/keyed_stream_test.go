package stream_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// newKeyedStream returns an app whose topic rows is compacted, although no program declares that.
func newKeyedStream(t *testing.T) *rebuilding {
	r := newRebuilding(t)
	r.rows = r.topicWith("latest", 1, map[string]string{"cleanup.policy": "compact"})
	return r
}

func (r *rebuilding) expectInPlan(p *topology.Plan, cfg stream.Config, want string) {
	r.t.Helper()
	if got := must(admin.ComparePlan(r.t.Context(), p, cfg))(r.t).String(); !strings.Contains(got, want) {
		r.t.Fatalf("the plan lacks %q:\n%s", want, got)
	}
}

func converting[V any](r *rebuilding, convert func(string) V) *topology.Plan {
	return planOf(r.t, func(from func(string) texts) {
		from(r.in).MapValues(convert).To(topology.NewTopic(r.rows, serde.String, serde.JSON[V]()))
	})
}

func TestNewFieldOfAStreamIsFilled(t *testing.T) {
	slow.Test(t)
	r := newKeyedStream(t)
	before := converting(r, func(v string) onlyCount { return onlyCount{len(v)} })
	after := converting(r, func(v string) countAndTop { return countAndTop{len(v), 7} })
	r.produce(r.in, row("expired", "x", 1))
	r.run(before)
	r.deleteAllRecords(r.in)
	old := r.start(before, nil)
	r.produce(r.in, row("a", "x", 2), row("a", "xx", 3))
	r.awaitRows(r.rows, map[string]string{"expired": `{"N":1}`, "a": `{"N":2}`})
	r.written(r.rows)

	withoutTransactions := r.appConfig()
	withoutTransactions.Guarantee = stream.AtLeastOnce
	r.expectInPlan(after, withoutTransactions, "remove Config.Guarantee")
	next := r.start(after, nil)
	r.awaitReady(next)
	r.expect(r.rows, "")
	old.stop()
	r.finish(next)
	r.expect(r.rows, `a={"N":2,"Top":7}`)

	if pruned := must(admin.Prune(t.Context(), r.appConfig(), admin.PruneOptions{}))(t); len(pruned.Deleted) != 1 {
		t.Errorf("the prune has deleted %v, want the collected results", pruned.Deleted)
	}
	r.run(after)
	r.expect(r.rows, "")
	r.run(before)
	r.expect(r.rows, `a={"N":2}`)
}

func TestRecreatedTopicOfAStreamIsFilled(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := planOf(t, func(from func(string) texts) {
		from(r.in).To(topology.NewTopic(r.rows, serde.String, serde.String, topology.Compacted()))
	})
	r.produce(r.in, row("a", "x", 1))
	r.run(program)
	r.recreate(r.rows)
	r.runUntil(program, r.rows, map[string]string{"a": "x"})
}

func TestFixedFilterKeepsRowsThatMayStemFromExpiredRecords(t *testing.T) {
	slow.Test(t)
	r := newKeyedStream(t)
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).Filter(func(v string) bool { return v == "paid" }, version).To(textTopic(r.rows))
		})
	}
	r.produce(r.in, row("order", "paid", 1))
	r.run(program(topology.Version(1)))
	r.deleteAllRecords(r.in)
	r.produce(r.in, row("order", "shipped", 2))
	r.expectInPlan(program(topology.Version(2)), r.appConfig(), "raise the filter's Version with FromRetained")
	r.run(program(topology.Version(2)))
	r.run(program(topology.Version(3)))
	r.expect(r.rows, "order=paid")
	r.run(program(topology.Version(4).FromRetained()))
	r.expect(r.rows, "order=")
}

func TestRowFromSeveralPartitionsNeedsARepartition(t *testing.T) {
	slow.Test(t)
	r := newKeyedStream(t)
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			last := from(r.in).Map(func(key, _ string) (string, string) { return "last", key })
			if version > 2 {
				last = last.Repartition("by-row")
			}
			last.To(textTopic(r.rows), topology.Version(version))
		})
	}
	for n := range int64(10) {
		r.produce(r.in, row(fmt.Sprint(n), "x", 1+n))
	}
	r.run(program(1))
	r.written(r.rows)
	r.run(program(2))
	r.expect(r.rows, "")
	if findings := deploy.LastFindings(must(plantopic.ManifestOf(r.lifecycle()))(t)); !strings.Contains(fmt.Sprint(findings), "add a Repartition") {
		t.Errorf("the ledger has %q", findings)
	}
	r.run(program(3))
	r.expect(r.rows, "last=9")
}

func TestExpiredRecordIsNotReplacedWithoutConsent(t *testing.T) {
	slow.Extra(t)
	for name, between := range map[string]func(texts) texts{
		"by its duplicate":           func(s texts) texts { return s.Distinct("once", time.Hour) },
		"by another partition's row": func(s texts) texts { return s.SelectKey(topology.Identity).Repartition("by-row") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newKeyedStream(t)
			program := func(version topology.VersionOption) *topology.Plan {
				return planOf(t, func(from func(string) texts) { between(from(r.in)).To(textTopic(r.rows), version) })
			}
			r.produce(r.in, row("order", "original", 1))
			r.run(program(topology.Version(1)))
			r.deleteAllRecords(r.in)
			r.produce(r.in, row("order", "retry", 2))
			r.expectInPlan(program(topology.Version(2)), r.appConfig(), "may have lost the record that decides a row")
			r.expectInPlan(program(topology.Version(2).FromRetained()), r.appConfig(), "receives the results of the retained input")
		})
	}
}
