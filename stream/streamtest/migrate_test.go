package streamtest_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// payment has an amount in euros until the deploy, and in cents afterwards.
type payment struct{ Amount int64 }

func (p payment) plus(q payment) payment  { return payment{p.Amount + q.Amount} }
func (p payment) minus(q payment) payment { return payment{p.Amount - q.Amount} }
func (p payment) inCents() payment        { return payment{100 * p.Amount} }

type (
	payments      = topology.Stream[string, payment]
	paymentRecord = topology.Record[string, payment]
)

var (
	paymentsTopic = topology.NewTopic("payments", serde.String, serde.JSON[payment]())
	paidTopic     = topology.NewTopic("paid", serde.String, serde.JSON[payment]())
)

// keeping is a version of a program. It gives option to each operator that stores payments.
type keeping struct {
	option   topology.SerdeOption
	deployed bool
}

func oneGroup(payment) string { return "all" }

// keepers has each operator that stores values or sends them through an internal topic.
var keepers = map[string]func(*payments, keeping) *payments{
	"reduce": func(in *payments, k keeping) *payments {
		return in.GroupBy("all", oneGroup, k.option).Reduce("sums", payment.plus, k.option).Stream()
	},
	"partial aggregates": func(in *payments, k keeping) *payments {
		return in.GroupBy("all", oneGroup, k.option).Aggregate("sums", payment.plus, topology.Merger(payment.plus), k.option).Stream()
	},
	"first": func(in *payments, k keeping) *payments {
		return in.GroupBy("all", oneGroup, k.option).First("first", k.option).Stream()
	},
	"tumbling windows": inWindows(topology.Tumbling(time.Minute).Grace(0)),
	"sliding windows":  inWindows(topology.Sliding(time.Minute).Grace(0)),
	"slices": func(in *payments, k keeping) *payments {
		windows := in.GroupByKey().Window(topology.Hopping(time.Minute, time.Second).Grace(0))
		return windows.Reduce("sums", payment.plus, topology.Merger(payment.plus), topology.OnWindowClose(), k.option).DropWindow()
	},
	"sessions": inWindows(topology.Session(time.Minute).Grace(0)),
	"top": func(in *payments, k keeping) *payments {
		byAmount := func(a, b payment) int { return cmp.Compare(a.Amount, b.Amount) }
		sums := in.GroupByKey().Window(topology.Tumbling(5*time.Second).Grace(0)).Reduce("sums", payment.plus, k.option, topology.OnWindowClose())
		return sums.Top("top", 9, byAmount, k.option).Map(func(_ topology.Window, top []topology.KeyValue[string, payment]) (string, payment) {
			return fmt.Sprint(top), payment{}
		})
	},
	"table": func(in *payments, k keeping) *payments {
		return in.JoinTable(in.Filter(isFirst).ToTable("first", k.option), payment.plus)
	},
	"versioned table": func(in *payments, k keeping) *payments {
		return in.JoinTable(in.Filter(isFirst).ToVersionedTable("first", time.Hour, k.option), payment.plus)
	},
	"grouped table": func(in *payments, k keeping) *payments {
		groups := in.ToTable("last", k.option).GroupBy("all", oneGroup, k.option)
		return groups.Reduce("sums", payment.plus, payment.minus, k.option).Stream()
	},
	"groups that can be dropped": func(in *payments, k keeping) *payments {
		groups := in.ToTable("last", k.option).GroupBy("all", oneGroup, k.option).DropEmpty()
		return groups.Reduce("sums", payment.plus, payment.minus, k.option).Stream()
	},
	"foreign-key join": func(in *payments, k keeping) *payments {
		first := in.Filter(isFirst).ToTable("first", k.option)
		return in.ToTable("last", k.option).JoinForeign("joined", first, func(payment) string { return "a" }, payment.plus, k.option).Stream()
	},
	"join of streams": func(in *payments, k keeping) *payments {
		return in.Join("joined", in.Filter(isFirst), topology.Within(time.Hour).Grace(0), payment.plus, k.option)
	},
	"join of windows": func(in *payments, k keeping) *payments {
		seconds := topology.Tumbling(time.Second).Grace(0)
		early := in.GroupByKey().Window(seconds).Reduce("early", payment.plus, k.option, topology.OnWindowClose())
		late := in.GroupByKey().Window(seconds.Grace(time.Minute)).Reduce("late", payment.plus, k.option, topology.OnWindowClose())
		return early.Join("joined", late, payment.plus, k.option).Join("again", early, payment.plus, k.option).DropWindow()
	},
	"waiting join": func(in *payments, k keeping) *payments {
		table := in.Filter(func(payment) bool { return k.deployed }).ToTable("last", k.option)
		joined, _ := in.JoinTableWithin("waiting", table, time.Hour, payment.plus, k.option)
		return joined
	},
	"suppress": func(in *payments, k keeping) *payments {
		return in.ToTable("last", k.option).Suppress("held", topology.UntilTimeLimit(2*time.Second), k.option).Stream()
	},
	"delay": func(in *payments, k keeping) *payments {
		return in.Delay("later", func(r *paymentRecord) time.Time { return r.Time.Add(time.Minute) }, k.option)
	},
	"calls": func(in *payments, k keeping) *payments {
		return in.MapValuesAsync("calls", func(_ context.Context, r *paymentRecord) (payment, error) {
			if !k.deployed {
				return payment{}, topology.ErrTemporary
			}
			return r.Value, nil
		}, k.option)
	},
	"processor": processPayments,
}

var emittingAtDeploy = []string{"reduce", "partial aggregates", "first", "top", "grouped table", "groups that can be dropped", "foreign-key join"}

func isFirst(p payment) bool { return p.Amount == 1 || p.Amount == 100 }

func inWindows(w topology.Windows) func(*payments, keeping) *payments {
	return func(in *payments, k keeping) *payments {
		return in.GroupByKey().Window(w).Reduce("sums", payment.plus, k.option, topology.OnWindowClose()).DropWindow()
	}
}

// processPayments emits the payment before each one from two kinds of stores, and the first one from a timer.
func processPayments(in *payments, k keeping) *payments {
	out := topology.NewOutput[string, payment]("out", nil, nil)
	last := topology.NewKeyValueStore[string, payment]("last", nil, nil, k.option)
	versions := topology.NewVersionedStore[string, payment]("versions", nil, nil, time.Hour, k.option)
	timers := topology.NewTimers[string, payment]("timers", nil, nil, out.ForwardRecord, k.option)
	return in.Process(topology.Processor[string, payment]{
		Stores: []topology.ProcessorStore{last, versions, timers}, Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *paymentRecord) error {
			before, found, err := last.Get(c, r.Key)
			version, _, versionErr := versions.Get(c, r.Key)
			if !found {
				err = cmp.Or(err, timers.Set(c, r.Key, r.Time.Add(time.Minute), r.Value))
			}
			_, putErr := versions.Put(c, r.Key, r.Value, r.Time)
			return cmp.Or(err, versionErr, putErr, last.Put(c, r.Key, r.Value), out.Forward(c, r.Key, before.plus(version.Value)))
		},
	}).Output(out)
}

// paymentDeploy is a deploy in the middle of some payments.
type paymentDeploy struct {
	keeper func(*payments, keeping) *payments
	// underWay lets the first program end with records in its repartition topics.
	underWay bool
	// emitsAtDeploy is set if a migration corrects the output, or drains results from the first program.
	emitsAtDeploy bool
}

// noMigration is an option that changes nothing in a test.
var noMigration = topology.InMemory().(topology.SerdeOption)

func (p paymentDeploy) topology(k keeping) *topology.Topology {
	top := topology.New()
	p.keeper(top.From(paymentsTopic), k).To(paidTopic)
	return top
}

// run returns the results after the deploy. The first program counts in the given unit, and the second one in cents.
func (p paymentDeploy) run(t *testing.T, unit int64, migration topology.SerdeOption) (*streamtest.Driver, []string) {
	d := streamtest.New(t, p.topology(keeping{option: noMigration}), streamtest.ManualCommit())
	in := d.Input(paymentsTopic)
	out := d.Output(paidTopic)
	send := func(key string, second, unit int64) {
		in.Send(key, payment{second * unit}, time.Unix(second, 0))
	}
	for i, key := range []string{"a", "b", "a", "c", "b"} {
		d.Commit()
		send(key, int64(i+1), unit)
	}
	if p.underWay {
		d.CommitOnce()
	} else {
		d.Commit()
	}
	out.Read()
	if err := d.Deploy(p.topology(keeping{migration, true})); err != nil {
		t.Fatal(err)
	}
	d.Commit()
	if p.emitsAtDeploy {
		out.Read()
	}
	for i, key := range []string{"a", "a", "a", "c", "b", "a"} {
		send(key, int64(i+6), 100)
		d.Commit()
		if i == 2 {
			d.Restart()
		}
	}
	send("a", 1000, 100)
	d.Commit()
	d.Advance(time.Minute)
	d.Commit()
	return d, out.ReadStrings()
}

// After a migration from euros to cents, each operator gives the results of a program that has always counted in cents.
func TestMigrationOfEachOperator(t *testing.T) {
	slow.Extra(t)
	for name, keeper := range keepers {
		for _, underWay := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", under way ", underWay), func(t *testing.T) {
				deploy := paymentDeploy{keeper, underWay, slices.Contains(emittingAtDeploy, name)}
				_, want := deploy.run(t, 100, noMigration)
				if _, wrong := deploy.run(t, 1, noMigration); slices.Equal(wrong, want) {
					t.Fatalf("the results do not depend on values from before the deploy: %v", want)
				}
				d, got := deploy.run(t, 1, topology.Migrate(2, payment.inCents))
				if name == "suppress" { // the correction of a row that was already released waits like any update
					want = slices.Insert(want, 0, "a: {300} @ 1970-01-01T00:00:03Z")
				}
				if !slices.Equal(got, want) {
					t.Errorf("got  %v\nwant %v", got, want)
				}
				// A rollback can't read the migrated values, so it must either replace them or be refused.
				if err := d.Deploy(deploy.topology(keeping{option: noMigration})); err != nil {
					expectRefusal(t, err, "values can have version 2, but this program knows only versions up to 1")
				}
				d.Input(paymentsTopic).Send("a", payment{1}, time.Unix(1001, 0))
				d.Commit()
			})
		}
	}
}

func expectRefusal(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("the error lacks %q:\n%v", text, err)
		}
	}
}

// A migration applies to its own operator, and neither to later ones nor to the user's topics.
func TestMigrationStaysInItsOperator(t *testing.T) {
	build := func(option topology.SerdeOption) *topology.Topology {
		top := topology.New()
		in := top.From(paymentsTopic).Repartition("moved", option)
		in.ToTable("last")
		in.ToSink("sink", new(sinktest.Target[string, payment]), option)
		in.To(paidTopic)
		return top
	}
	d := streamtest.New(t, build(noMigration))
	d.Input(paymentsTopic).Send("old", payment{1}, time.Unix(1, 0))
	if err := d.Deploy(build(topology.Migrate(2, payment.inCents))); err != nil {
		t.Fatal(err)
	}
	d.Input(paymentsTopic).Send("new", payment{2}, time.Unix(2, 0))
	var got []int64
	for _, r := range slices.Concat(d.SinkOutput[string, payment]("sink").Read(), d.Output(paidTopic).Read()) {
		got = append(got, r.Value.Amount)
	}
	for _, row := range d.Store("last", serde.String, paymentsTopic.Value).All() {
		got = append(got, row.Value.Amount)
	}
	if want := []int64{100, 2, 1, 2, 2, 1}; !slices.Equal(got, want) {
		t.Errorf("the sink, the topic and the table have %v, want %v", got, want)
	}
}

type (
	tallyV2 struct{ Count int64 }
	tallyV3 struct{ Payments int64 }
	tally   struct{ Payments, Sum int64 }
)

// compactedPayments keeps a deploy from rebuilding an aggregate.
var compactedPayments = topology.NewTopic("payments", serde.String, serde.JSON[payment](), topology.Compacted())

func tallying[A any](add func(A) A, options ...topology.TableOption) *topology.Topology {
	top := topology.New()
	top.From(compactedPayments).GroupByKey().Aggregate("tally", func(a A, _ payment) A { return add(a) }, options...)
	return top
}

// Each step of the life of a type is accepted with its migration, and refused without it.
func TestSeveralMigrations(t *testing.T) {
	toV2 := topology.Migrate(2, func(n int64) tallyV2 { return tallyV2{n} })
	toV3 := topology.Migrate(3, func(old tallyV2) tally { return tally{Payments: old.Count} })
	addV2 := func(a tallyV2) tallyV2 { a.Count++; return a }
	add := func(a tally) tally { a.Payments++; return a }
	d := streamtest.New(t, tallying(func(n int64) int64 { return n + 1 }))
	step := func(next *topology.Topology, keys ...string) {
		t.Helper()
		for _, key := range keys {
			d.Input(paymentsTopic).Send(key, payment{}, time.Unix(1, 0))
		}
		if err := d.Deploy(next); err != nil {
			t.Fatal(err)
		}
	}
	expectRefusal(t, d.Deploy(tallying(addV2)), "changed from int64 to json(streamtest_test.tallyV2)", "MigrateFrom(2, ...)")
	expectRefusal(t, d.Deploy(tallying(addV2, topology.MigrateFrom(2, serde.JSON[int64](), func(n int64) tallyV2 { return tallyV2{n} }))),
		"version 1 of its values was written as int64, but the migration reads it as json(int64)")
	expectRefusal(t, d.Deploy(tallying(add, toV3)), "its values can have version 1, which this program cannot read", "Migrate(2, ...)")
	step(tallying(addV2, toV2), "a", "b", "c")

	expectRefusal(t, d.Deploy(tallying(add, topology.Migrate(2, func(n int64) tally { return tally{Payments: n} }))),
		`store "tally": the type of its values has changed: field "Count" was removed or renamed, field "Payments" is new`, "topology.Migrate(3, ")
	expectRefusal(t, d.Deploy(tallying(add, topology.Migrate(2, func(n int64) tallyV3 { return tallyV3{n} }), topology.Migrate(3, func(tallyV3) tally { return tally{} }))),
		`the old type in Migrate(3, ...) does not match the type that wrote version 2 of its values: field "Count" was removed`)
	step(tallying(func(a tallyV3) tallyV3 { a.Payments++; return a }, toV2, topology.Migrate(3, func(old tallyV2) tallyV3 { return tallyV3{old.Count} })), "b", "c")
	toV4 := topology.Migrate(4, func(old tallyV3) tally { return tally{Payments: old.Payments} })
	step(tallying(add, toV4), "c")
	step(tallying(add)) // the type shows that this isn't the previous program
	step(tallying(add, toV4))

	for i, key := range []string{"a", "b", "c"} { // last written with the versions 1, 2 and 3
		if got, _ := d.Store("tally", serde.String, serde.JSON[tally]()).Get(key); got.Payments != int64(i+1) {
			t.Errorf("key %s has %+v, want %d payments", key, got, i+1)
		}
	}
}

func TestChangedKeysAreRefused(t *testing.T) {
	d := streamtest.New(t, groupedBy[tallyV3]())
	expectRefusal(t, d.Deploy(groupedBy[tally]()), `store "counts": the type of its keys has changed: field "Sum" is new`, "keys cannot be migrated")
	if err := d.Deploy(groupedBy[struct{ Payments int64 }]()); err != nil {
		t.Errorf("the same structure under another name: %v", err)
	}
}

func groupedBy[K any]() *topology.Topology {
	top := topology.New()
	top.From(compactedPayments).GroupBy("groups", func(payment) (key K) { return key }).Count("counts")
	return top
}

// A value that cannot be migrated fails the deploy, whatever the policy is. Skipping it would begin the row again at zero.
func TestFailedMigration(t *testing.T) {
	add := func(a tally) tally { a.Payments++; return a }
	d := streamtest.New(t, tallying(add))
	d.Input(paymentsTopic).Send("a", payment{}, time.Unix(1, 0))
	failing := tallying(add, topology.OnError(topology.Skip()), topology.Migrate(2, func(tally) tally { panic("too old") }))
	expectRefusal(t, d.Deploy(failing), `key "a"`, "the function of Migrate(2, ...)", "too old")
	d.Input(paymentsTopic).Send("a", payment{}, time.Unix(2, 0))
	if got, _ := d.Store("tally", serde.String, serde.JSON[tally]()).Get("a"); got.Payments != 2 {
		t.Errorf("the previous program continues with %+v", got)
	}
}

func TestMistakesInMigrations(t *testing.T) {
	same := func(a tally) tally { return a }
	for want, options := range map[string][]topology.TableOption{
		"the function passed to Migrate is nil":           {topology.Migrate[tally, tally](2, nil)},
		"Migrate has version 1":                           {topology.Migrate(1, same)},
		"Migrate has version 256":                         {topology.Migrate(256, same)},
		"Migrate(2, ...) returns streamtest_test.payment": {topology.Migrate(2, payment.inCents)},
		"no Migrate(3, ...) takes them":                   {topology.Migrate(2, same), topology.Migrate(4, same)},
		"without gaps or repetitions":                     {topology.Migrate(2, same), topology.Migrate(2, same)},
	} {
		_, err := tallying(same, options...).Build()
		expectRefusal(t, err, want)
	}
}
