package health_test

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

func TestFindingsSurviveARestartAndEndWithTheirCause(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		table := r.From(rows).ToTable("table").Expect(topology.RecordsEvery(minute))
		r.orders().Expect(topology.RecordsEvery(minute)).JoinTable(table, first, topology.Named("join")).Expect(topology.MatchedAtLeast(0.9).Over(5 * second))
		r.write("in", 100, always(`{"total":1}`))
		r.must(r.runFor(10 * second))
		r.sleep(minute)

		r.start()
		r.within("the new process reports everything", 20*second, func() bool {
			return r.has("unmet-expectation in", "the last record was 1m") && r.has("unmet-expectation table", "no record since") &&
				r.has("unmet-expectation join", "0 of the last 100 records matched") && r.has("unseen-field in", `"total"`)
		})
		r.write("rows", 100, plain)
		r.sleep(second)
		r.write("in", 100, always(`{"amount":1,"cents":1}`))
		// The first 100 records are older than the app, and their rows have come too late. Only a reset would repair that.
		r.within("all findings are ending, and the missed rows are reported", 30*second, func() bool {
			lasting := slices.DeleteFunc(r.apps[0].Health().Problems, func(p report.Problem) bool { return p.Ending })
			return len(lasting) == 1 && lasting[0].Kind == "missed-rows" && lasting[0].Subject == "table"
		})
	})
}

func TestEachKindOfOperatorCountsExactly(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		all := topology.MatchedAtLeast(1)
		records := r.From(in)
		table := r.From(rows).ToTable("table")
		records.JoinTable(table, first, topology.Named("inner")).Expect(all)
		records.LeftJoinTable(table, firstOfLeft, topology.Named("left")).MapValues(strings.ToUpper).Expect(all)
		records.JoinGlobal(r.Global(topic("failed")), func(v string) string { return "k" + v }, first, topology.Named("global")).Expect(all)
		joined, unmatched := records.JoinTableWithin("waiting", table, second, first)
		joined.Expect(all)
		unmatched.To(out)
		records.Branch(func(v string) bool { return number(v) < 40 })[0].Expect(topology.PassedAtLeast(1))
		var failed atomic.Bool // the task processes the earlier records again
		records.FilterRecord(func(t *text) (bool, error) {
			if t.Value == "90" && !failed.Swap(true) {
				return false, errDown
			}
			return number(t.Value) < 40, nil
		}, topology.Named("filter")).Expect(topology.PassedAtLeast(1))

		r.write("rows", 40, firstRows)
		r.write("failed", 40, plain)
		r.write("in", 100, plain)
		r.start()
		for _, operator := range []string{"inner", "left", "global", "waiting", "in.split.0", "filter"} {
			r.within("the count of "+operator, minute, func() bool { return r.has("unmet-expectation "+operator, " 40 of the last 100 records") })
		}
	})
}

// A silence counts only once the backlog is processed, so offsets that the app holds back must not hide it.
func TestDeadProducerIsFoundWhileRecordsWait(t *testing.T) {
	slow.Extra(t)
	for name, prepare := range map[string]func(*rig){
		"for their order": func(r *rig) {
			r.From(in, topology.Disorder(20*second)).Expect(everyHalfMinute).InOrder().To(out)
		},
		"for a window": func(r *rig) {
			counts := r.From(rows).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("counts", topology.OnWindowClose()).DropWindow().ToTable("last")
			r.From(in).Expect(everyHalfMinute).LeftJoinTable(counts, func(v string, _ int64, _ bool) string { return v }).To(out)
			r.write("rows", 10, plain)
		},
		"in a table": func(r *rig) {
			last := r.From(in).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Last("last", topology.OnWindowClose()).DropWindow()
			last.JoinTable(r.From(rows).ToTable("table"), first).Expect(everyHalfMinute).To(out)
			r.feed("rows", 10, 10*second, plain)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *rig) {
				prepare(r)
				r.write("in", 100, plain)
				r.openTransaction("in")(true)
				r.start()
				r.within("the problem", 2*minute, func() bool { return r.has("unmet-expectation", "") })
			})
		})
	}
}

func TestAdviceForARenamedFieldRepairsPastResults(t *testing.T) {
	slow.Extra(t)
	type oneName struct {
		Type   string `json:"type"`
		Amount int64  `json:"amount"`
	}
	type bothNames struct {
		Type   string `json:"type"`
		Amount int64  `json:"amount,omitempty"`
		Cents  int64  `json:"cents,omitempty"`
	}
	inVirtualTime(t, func(r *rig) {
		log := &lineCounter{text: "missing-field"}
		r.cfg.Logger = zerolog.New(log)
		r.write("in", 100, always(`{"type":"order","amount":1}`))
		r.write("in", 1000, always(`{"type":"order","cents":1}`))
		r.From(topology.NewTopic("in", serde.String, serde.JSON[oneName]())).GroupBy("by-type", func(o oneName) string { return o.Type }).
			Sum("sum", func(o oneName) int64 { return o.Amount })
		r.must(r.runFor(30 * second))
		if log.lines.Load() == 0 {
			r.Error("the rename wasn't reported")
		}

		r.Topology = topology.New()
		r.cfg.Metrics = nil
		var sum atomic.Int64
		r.From(topology.NewTopic("in", serde.String, serde.JSON[bothNames]())).GroupBy("by-type", func(o bothNames) string { return o.Type }).
			Sum("sum", func(o bothNames) int64 { return cmp.Or(o.Cents, o.Amount) }, topology.Version(2)).
			Stream().MapValues(func(n int64) string { sum.Store(n); return "" }).To(out)
		r.start()
		r.write("in", 1, always(`{"type":"order","cents":1}`))
		r.within("the sum includes all records", minute, func() bool { return sum.Load() == 1101 })
		r.always("the field isn't reported", 30*second, func() bool { return !r.has("missing-field", "") })
	})
}

func TestRuleWithoutSeriesAlertsOnlyIfItsResultsAreExpected(t *testing.T) {
	slow.Test(t)
	inVirtualTime(t, func(r *rig) {
		var config rollup.Config
		for _, name := range []string{"cpu", "requests", "errors"} {
			config.Rules = append(config.Rules, rollup.Rule{Name: name, Match: name + "_total", Every: []time.Duration{30 * second}, Outputs: []rollup.Output{rollup.Rate, rollup.Total}})
		}
		samples := rollup.NewTopic("in")
		results := rollup.Aggregate(r.From(samples), "rules", config)
		for _, rule := range []string{"cpu", "requests"} {
			results.Filter(func(s rollup.Sample) bool { return strings.HasPrefix(s.Labels.Name(), rule+":") }, topology.Named(rule)).Expect(topology.RecordsEvery(2 * time.Minute))
		}
		receiver, err := metrics.NewReceiver(r.start().Writer(samples), metrics.Config{Rollup: config})
		r.must(err)
		sendUntil := func(end time.Duration, names ...string) {
			for !r.after(end) && r.sleep(10*second) {
				for _, name := range names {
					r.must(receiver.Write(r.ctx, rollup.Sample{Labels: rollup.NewLabels(name, nil), Time: time.Now(), Value: time.Since(r.began).Seconds()}))
				}
			}
		}
		sendUntil(3*minute, "cpu_total", "requests_total")
		if !r.has("unmatched-rule errors", "") || len(r.ownView().alerting()) > 0 {
			r.Errorf("got %q, want only a hint", r.problems())
		}
		sendUntil(11*minute+30*second, "cpu_total", "renamed_total")
		if !r.has("unmet-expectation requests", "the last record was") || r.has("unmet-expectation cpu", "") {
			r.Errorf("got %q, want an alert for the renamed metric", r.problems())
		}
	})
}

// lineCounter counts the log lines that contain a text.
type lineCounter struct {
	text  string
	lines atomic.Int64
}

func (c *lineCounter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.lines.Add(1)
	}
	return len(line), nil
}

func TestShortRunLogsAMisspelledField(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		log := &lineCounter{text: "ammount"}
		r.cfg.Logger = zerolog.New(log)
		r.orders().To(out)
		r.write("in", 2000, always(`{"ammount":1}`))
		app := r.start()
		for app.State() != stream.Running && !r.after(minute) {
			r.sleep(10 * time.Millisecond)
		}
		r.must(app.EndInput(r.ctx))
		if log.lines.Load() == 0 {
			r.Error("the log doesn't name the field")
		}
	})
}

// oneInTenIsLate makes records of which every tenth is an hour old.
func oneInTenIsLate(i int) plan.Record {
	next := plain(i)
	if i%10 == 9 {
		next.Timestamp -= time.Hour.Milliseconds()
	}
	return next
}

// thirdIsLate makes records for one key, of which the third is an hour old.
func thirdIsLate(i int) plan.Record {
	next := plain(0)
	if i == 2 {
		next.Timestamp -= time.Hour.Milliseconds()
	}
	return next
}

// twoInThreeAreLate makes records for one key, of which two thirds are an hour old. The first two aren't, so that the
// second one confirms the partition's time.
func twoInThreeAreLate(i int) plan.Record {
	next := plain(0)
	isLate := i%3 != 0
	if i <= 3 {
		isLate = i >= 2
	}
	if isLate {
		next.Timestamp -= time.Hour.Milliseconds()
	}
	return next
}

func TestFindingsThatDoNotAlert(t *testing.T) {
	slow.Test(t)
	minutes := topology.Tumbling(minute).Grace(0)
	for name, c := range map[string]struct {
		hint    string
		prepare func(*rig)
	}{
		"a declared limit": {"", func(r *rig) {
			r.From(in).GroupByKey().Window(minutes).Count("counts").Expect(topology.LateAtMost(0.8))
			r.write("in", 300, twoInThreeAreLate)
		}},
		"more grace": {"", func(r *rig) {
			r.count(minutes.Grace(2 * time.Hour))
			r.write("in", 300, twoInThreeAreLate)
		}},
		"late records are an expected problem": {"", func(r *rig) {
			r.cfg.ExpectedProblems = []string{"late-records:counts"}
			r.count(minutes)
			r.write("in", 300, twoInThreeAreLate)
		}},
		"a field that has never occurred": {"unseen-field in", func(r *rig) {
			r.orders().To(out)
			r.write("in", 300, always(`{"amount":1,"at":1}`))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *rig) {
				c.prepare(r)
				r.start()
				r.always("nothing alerts", 40*second, func() bool { return len(r.ownView().alerting()) == 0 })
				if c.hint != "" && !r.has(c.hint, "") {
					r.Errorf("got %q, want the hint %s", r.problems(), c.hint)
				}
			})
		})
	}
}
