package stream_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// advised is an app that gets into trouble, and follows the advice of the message to the letter. Most of its programs count the
// records of ten keys.
type advised struct {
	*cluster
	in, out string
	results *reader
	counts  *counts
	// hour is the event time of the next round.
	hour int64
}

// says checks that message contains each piece of advice. Advice that starts with ! must be absent instead.
func (a *advised) says(message any, advice ...string) {
	a.t.Helper()
	for _, text := range advice {
		if text, not := strings.CutPrefix(text, "!"); strings.Contains(fmt.Sprint(message), text) == not {
			a.t.Fatalf("the message has %q: %t, want %t:\n%v", text, not, !not, message)
		}
	}
}

// counting returns a program that passes the input through before, and then counts by key.
func (a *advised) counting(before func(in texts, from func(string) texts) texts) *topology.Plan {
	return planOf(a.t, func(from func(string) texts) {
		before(from(a.in), from).GroupByKey().Count("n").To(topology.NewTopic(a.out, serde.String, serde.Int64))
	})
}

func directly(in texts, _ func(string) texts) texts { return in }
func spread(in texts, _ func(string) texts) texts   { return in.Repartition("spread") }

// round starts a program, writes a record of each key, and expects a count.
func (a *advised) round(p *topology.Plan, count int64) *running {
	a.t.Helper()
	app := a.start(p, nil)
	app.reach(stream.Running)
	records := lines("N", 10)
	for i := range records {
		records[i].Timestamp += a.hour * time.Hour.Milliseconds()
	}
	a.produce(a.in, records...)
	a.counts.reach(a.results, count, strings.Fields("k0 k1 k2 k3 k4 k5 k6 k7 k8 k9")...)
	return app
}

// outgrow adds partitions to the input of a running app. It expects the same advice from the app and from its next start.
func (a *advised) outgrow(app *running, p *topology.Plan, partitions int, advice ...string) {
	a.t.Helper()
	a.grow(a.in, partitions)
	a.says(app.wait(), advice...)
	a.says(a.start(p, nil).wait(), advice...)
}

func (a *advised) rescale(p *topology.Plan, partitions int32) (*admin.RescaleReport, error) {
	return admin.Rescale(a.t.Context(), p, a.appConfig(), admin.RescaleOptions{Partitions: partitions})
}

func (a *advised) reset() { must(admin.Reset(a.t.Context(), a.appConfig(), admin.ResetOptions{}))(a.t) }

// failing dead-letters the records with key k0 while broken is set.
func (a *advised) failing(in texts, dead string, broken *atomic.Bool) texts {
	return in.FilterRecord(func(r *topology.Record[string, string]) (bool, error) {
		return true, map[bool]error{true: errors.New("broken")}[broken.Load() && r.Key == "k0"]
	}, topology.Named("check"), topology.OnError(topology.DeadLetter(dead)))
}

func (a *advised) seconds(w topology.Windows, name string) *topology.Plan {
	return planOf(a.t, func(from func(string) texts) {
		from(a.in).GroupByKey().Window(w).Count(name, topology.OnWindowClose()).DropWindow().To(topology.NewTopic(a.out, serde.String, serde.Int64))
	})
}

// correctEventTime replaces a wrong EventTime function, and expects the rebuilt window to have the earlier records.
func (a *advised) correctEventTime(wrong func(second int64) time.Time) {
	const start = 1_700_000_000
	program := func(version int, toTime func(int64) time.Time) *topology.Plan {
		top := topology.New()
		in := top.From(textTopic(a.in), topology.EventTime(func(v string) time.Time { return toTime(start + int64(len(v))) }))
		in.GroupByKey().Window(topology.Tumbling(10*time.Second).Grace(0)).Count("n", topology.OnWindowClose(), topology.Version(version)).
			DropWindow().To(topology.NewTopic(a.out, serde.String, serde.Int64))
		return build(a.t, top)
	}
	send := func(seconds ...int) {
		for _, second := range seconds {
			a.produce(a.in, valueFrom(start+int64(second), "k", strings.Repeat("x", second)))
		}
	}
	app := a.start(program(1, wrong), nil)
	send(1, 2, 3)
	await.True(a.t, "the app reports the times", func() bool { return strings.Contains(fmt.Sprint(app.Health().Problems), "implausible-time") })
	app.stopped()
	a.start(program(2, func(second int64) time.Time { return time.Unix(second, 0) }), nil)
	send(4, 15)
	a.counts.reach(a.results, 4, "k")
}

type (
	purse     struct{ Coins int }
	addCoin   struct{}
	coinAdded struct{}
)

var remedies = map[string]func(a *advised){
	"more grace": func(a *advised) {
		app := a.start(a.seconds(topology.Tumbling(10*time.Second).Grace(0), "n"), nil)
		a.produce(a.in, valueFrom(5, "k", ""), valueFrom(14, "k", ""), valueFrom(6, "k", ""))
		a.counts.reach(a.results, 1, "k")
		await.True(a.t, "the app reports the record", func() bool { return len(app.Health().Problems) > 0 })
		problem := app.Health().Problems[0]
		a.says(problem.Next, "Increase `Grace`")
		more := must(time.ParseDuration(regexp.MustCompile(`(\S+) more grace would have kept it`).FindStringSubmatch(problem.Detail)[1]))(a.t)
		app.stopped()
		a.start(a.seconds(topology.Tumbling(10*time.Second).Grace(more), "n"), nil)
		a.produce(a.in, valueFrom(24, "k", ""), valueFrom(16, "k", ""), valueFrom(25, "k", ""))
		a.counts.reach(a.results, 2, "k")
	},
	"a drain for a shorter grace": func(a *advised) {
		program := func(grace time.Duration) *topology.Plan {
			return planOf(a.t, func(from func(string) texts) {
				short := from(a.in).GroupByKey().Window(topology.Tumbling(10*time.Second).Grace(grace)).Count("short", topology.OnWindowClose())
				long := short.DropWindow().GroupBy("all", func(int64) string { return "all" }).Window(topology.Tumbling(time.Minute))
				long.Count("long", topology.OnWindowClose()).DropWindow().To(topology.NewTopic(a.out, serde.String, serde.Int64))
			})
		}
		idle := func(cfg *stream.Config) { cfg.IdleTimeout = 200 * time.Millisecond }
		app := a.start(program(time.Minute), func(cfg *stream.Config) {
			idle(cfg)
			drainsPatiently(cfg)
		})
		a.produce(a.in, valueFrom(5, "k", ""), valueFrom(15, "k", ""), valueFrom(55, "k", ""), valueFrom(85, "k", ""))
		await.True(a.t, "the later windows have the watermark", func() bool {
			for _, o := range must(plantopic.ReadOffsets(a.t.Context(), a.client, a.prefix+"app"))(a.t) {
				if o.Checkpoint.Input.Applied().Time == 85_000 {
					return true
				}
			}
			return false
		})
		compared := must(admin.ComparePlan(a.t.Context(), program(0), a.appConfig()))(a.t)
		a.says(errors.New(compared.String()), "the grace changed", "!refuses to start")
		app.stopped()
		a.start(program(0), idle)
		a.produce(a.in, valueFrom(86, "k", "")) // up to the time of the deploy, the long window allows for the previous grace
		a.counts.reach(a.results, 3, "all")
	},
	"a version for times in 1970": func(a *advised) { a.correctEventTime(time.UnixMilli) },
	"a version for times in the future": func(a *advised) {
		a.correctEventTime(func(second int64) time.Time { return time.Unix(second, 0).AddDate(100, 0, 0) })
	},
	"a version for a lost index": func(a *advised) {
		program := func(version int) *topology.Plan {
			return planOf(a.t, func(from func(string) texts) {
				windows := from(a.in).GroupByKey().Window(topology.Hopping(30*time.Second, 10*time.Second).Grace(0))
				windows.Count("n", topology.OnWindowClose(), topology.Version(version)).DropWindow().To(topology.NewTopic(a.out, serde.String, serde.Int64))
			})
		}
		app := a.start(program(1), nil)
		a.produce(a.in, valueFrom(105, "k", ""), valueFrom(115, "k", ""))
		a.counts.reach(a.results, 1, "k")
		app.stopped()
		a.deleted(a.prefix + "app-n-index-changelog")
		noRestarts := func(c *stream.Config) { c.RestartTask = func(report.TaskFailure) bool { return false } }
		a.says(a.start(program(1), noRestarts).wait(), "raise the operator's topology.Version")
		a.start(program(2), nil)
		a.produce(a.in, valueFrom(116, "k", ""), valueFrom(125, "k", ""))
		a.counts.reach(a.results, 3, "k")
	},
	"a rescale for added partitions": func(a *advised) {
		p := a.counting(directly)
		a.outgrow(a.round(p, 1), p, 4, "--rescale 4")
		must(a.rescale(p, 4))(a.t)
		a.round(p, 2)
	},
	"a repartition if they are no multiple": func(a *advised) {
		p := a.counting(directly)
		a.outgrow(a.round(p, 1), p, 3, "put a Repartition after the source", "!--rescale")
		_, err := a.rescale(p, 3)
		a.says(err, "put a Repartition after its source, start the app, and then rescale to a multiple of 2, such as 4")
		p = a.counting(spread)
		a.round(p, 2).stopped()
		must(a.rescale(p, 4))(a.t)
		a.round(p, 3)
	},
	"a repartition for the store of a processor": func(a *advised) {
		program := func(before func(texts, func(string) texts) texts) *topology.Plan {
			return a.counting(func(in texts, from func(string) texts) texts {
				return before(in, from).ProcessValues(topology.ValuesProcessor[string, string, string]{
					Stores: []topology.ProcessorStore{topology.NewKeyValueStore("own", serde.String, serde.String)},
					Process: func(_ *topology.ProcessorContext, r *topology.Record[string, string], emit func(string) error) error {
						return emit(r.Value)
					},
				})
			})
		}
		a.outgrow(a.round(program(directly), 1), program(directly), 4, "put a Repartition after the source", "!--rescale")
		a.round(program(spread), 2)
	},
	"partitions for the other input of a join": func(a *advised) {
		rows := a.topic("rows", 2)
		p := a.counting(func(in texts, from func(string) texts) texts {
			return in.LeftJoinTable(from(rows).ToTable("rows"), func(v, _ string, _ bool) string { return v })
		})
		a.outgrow(a.round(p, 1), p, 4, rows+" also has 4 partitions", "--rescale 4")
		a.grow(rows, 4)
		must(a.rescale(p, 4))(a.t)
		a.round(p, 2)
	},
	"the option Partitions": func(a *advised) {
		program := func(n int32) *topology.Plan {
			return a.counting(func(in texts, _ func(string) texts) texts { return in.Repartition("spread", topology.Partitions(n)) })
		}
		a.round(program(2), 1).stopped()
		a.says(a.start(program(3), nil).wait(), "give the repartition the option Partitions(2)", "!--rescale")
		a.says(a.start(program(4), nil).wait(), "--rescale 4", "leat app reset")
		must(a.rescale(program(4), 4))(a.t)
		a.round(program(4), 2).stopped()
		a.reset()
		a.round(program(3), 3)
	},
	"a new output for another partitioner": func(a *advised) {
		a.round(a.counting(directly), 1).stopped()
		a.forgetKeyNotes() // otherwise the deploy would know that no key moves
		program := func(out string) *topology.Plan {
			top := topology.New()
			top.From(textTopic(a.in), topology.PartitionedBy(topology.OtherHash)).GroupByKey().Count("n").To(topology.NewTopic(out, serde.String, serde.Int64))
			return build(a.t, top)
		}
		a.refusal(program(a.out), "write to a new topic")
		second := a.topic("second", 1)
		a.results = a.reader(second)
		a.round(program(second), 2)
	},
	"a rescale for an entity": func(a *advised) {
		purses := eventsource.New[purse](a.prefix + "purses").
			Command(func(_ purse, d *eventsource.Decision, _ addCoin) error { return d.Record(coinAdded{}) }).
			Event(func(p purse, _ coinAdded) purse { return purse{p.Coins + 1} })
		top := topology.New()
		eventsource.Add(top, purses)
		p := build(a.t, top)
		a.in = a.topic("purses-commands", 2)
		a.topic("purses-replies", 2)
		run := func(version int64) *running {
			app := a.start(p, nil)
			app.reach(stream.Running)
			commands := purses.Client(a.appConfig(), app.App)
			defer commands.Close()
			if reply := must(commands.Send(a.t.Context(), "k", addCoin{}))(a.t); reply.Version != version {
				a.t.Fatalf("the entity has version %d, want %d", reply.Version, version)
			}
			return app
		}
		a.outgrow(run(1), p, 3, "--rescale 4", "!reset", "!delete")
		must(a.rescale(p, 4))(a.t)
		run(2)
	},
	"a repartition for a permanent store": func(a *advised) {
		program := func(before func(texts) texts) *topology.Plan {
			return planOf(a.t, func(from func(string) texts) {
				counts := before(from(a.in)).GroupByKey().Count("n", topology.Permanent(a.prefix+"facts"))
				counts.To(topology.NewTopic(a.out, serde.String, serde.Int64))
			})
		}
		direct := program(func(in texts) texts { return in })
		a.outgrow(a.round(direct, 1), direct, 4, "a Repartition with Partitions(2)", "!delete")
		a.round(program(func(in texts) texts { return in.Repartition("spread", topology.Partitions(2)) }), 2)
	},
	"a redrive before a rescale": func(a *advised) {
		var broken atomic.Bool
		dead := a.topic("dead", 1)
		program := func(before func(texts, func(string) texts) texts) *topology.Plan {
			return a.counting(func(in texts, from func(string) texts) texts { return before(a.failing(in, dead, &broken), from) })
		}
		app := a.round(program(directly), 1)
		broken.Store(true)
		a.produce(a.in, lines("N", 10)...)
		a.reader(dead).values("0")
		broken.Store(false)
		app.stopped()
		a.grow(a.in, 4)
		_, err := a.rescale(program(directly), 4)
		a.says(err, "put a Repartition after the source whose topic has more partitions, so that the app can run again. Then redrive them, and rescale that program")
		app = a.start(program(spread), nil)
		a.redrive(dead, 1)
		a.counts.reach(a.results, 2, "k0")
		app.stopped()
		must(a.rescale(program(spread), 4))(a.t)
		a.round(program(spread), 3)
	},
	"the policy for a redrive": func(a *advised) {
		var broken atomic.Bool
		dead := a.topic("dead", 1)
		withPolicy := a.counting(func(in texts, _ func(string) texts) texts { return a.failing(in, dead, &broken) })
		broken.Store(true)
		app := a.start(withPolicy, nil)
		a.produce(a.in, lines("N", 1)...)
		a.reader(dead).values("0")
		app.stopped()
		broken.Store(false)
		a.round(a.counting(directly), 1).stopped()
		_, err := admin.Redrive(a.t.Context(), a.appConfig(), dead, admin.RedriveOptions{})
		a.says(err, "deploy the program with that policy first")
		a.start(withPolicy, nil).reach(stream.Running)
		a.redrive(dead, 1)
		a.counts.reach(a.results, 2, "k0")
	},
}

// The tests of deploys, resets and recreated topics follow further advice: Formerly, Migrate, --drain, FromNow, Dropped, and
// repeating an interrupted reset or rescale.
func TestAdviceWorks(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for name, follow := range remedies {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := &advised{cluster: newWatchedCluster(t), counts: newCounts()}
			a.in = a.topic("in", 2)
			a.out = a.topic("out", 1)
			a.results = a.reader(a.out)
			follow(a)
		})
	}
}

func TestPermanentTypesSurviveResets(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	type before struct{ Item string }
	type after struct{ Product string }
	permanent := topology.Permanent(r.prefix + "facts")
	r.produce(r.in, row("k", "tea", 1))
	r.run(planOf(t, func(from func(string) texts) {
		from(r.in).MapValues(func(v string) before { return before{v} }).ToTable("latest", permanent)
	}))
	renamed := func(options ...topology.TableOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).MapValues(func(v string) after { return after{v} }).ToTable("latest", options...)
		})
	}
	cfg := r.appConfig()
	cfg.AcceptLostRecords = true
	for range 2 {
		must(admin.Reset(t.Context(), cfg, admin.ResetOptions{}))(t)
		r.expectPlan(renamed(permanent), "even a reset keeps its rows")
		r.refusal(renamed(permanent), "topology.Migrate(2")
	}
	r.run(renamed(permanent, topology.Migrate(2, func(old before) after { return after{old.Item} })))

	// The type is still known after a version that lacks the store.
	must(admin.Reset(t.Context(), cfg, admin.ResetOptions{}))(t)
	r.run(planOf(t, func(from func(string) texts) { from(r.in).ToTable("other") }))
	r.refusal(planOf(t, func(from func(string) texts) {
		in := from(r.in)
		in.ToTable("other")
		in.MapValues(func(v string) before { return before{v} }).ToTable("latest", permanent)
	}), `store "latest"`)
}
