package releases

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// TestMain lets the test binary act as an app that is being recorded, or as its feed.
func TestMain(m *testing.M) {
	switch {
	case recordedApp == "":
		os.Exit(m.Run())
	case os.Args[1] == "feed":
		config := stream.Config{Bootstrap: os.Args[3:]}
		if err := feeds[recordedApp](context.Background(), config, Stage(os.Args[2])); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	default:
		t := topology.New()
		apps[recordedApp](t)
		program.Main(recordedApp, t)
	}
}

var apps = map[string]func(*topology.Topology){
	"tables": tables, "lookups": lookups, "windows": windows, "joins": joins, "foreign": foreign, "flight": flight,
	"decider": decider, "suppressed": suppressed,
	"expiry": expiry, "idle": idle, "calendar": calendar, "calls": calls, "patient": patient,
	"timers": timers, "alarms": alarms, "ranks": ranks, "bank": bank, "meters": meters,
	"statistics": statistics, "sorted": sorted, "post": post,
}

// feeds write the input that only a release's own client can encode.
var feeds = map[string]func(context.Context, stream.Config, Stage) error{
	"bank": feedBank, "meters": feedMeters,
	"post": feedPost,
}

func tables(t *topology.Topology) {
	placed := t.From(orders)
	grouped := placed.GroupBy("by-customer", customerOf)
	grouped.Count("counts").To(out[int64]("counts"))
	grouped.Count("in-memory", topology.InMemory()).To(out[int64]("in-memory"))
	grouped.Aggregate("totals", add).To(out[Total]("totals"))
	grouped.Reduce("largest", larger).To(out[Order]("largest"))
	grouped.Cogroup(add).Cogroup(t.From(clicks).GroupByKey(), addClick).Aggregate("activity").To(out[Total]("activity"))

	latest := placed.ToTable("latest")
	paid := t.From(payments).ToTable("paid")
	latest.Join(paid, pair).To(out[string]("table-inner"))
	latest.LeftJoin(paid, leftPair).To(out[string]("table-left"))
	latest.OuterJoin(paid, outerPair).To(out[string]("table-outer"))
	owners := latest.GroupRows("by-owner", byCustomer)
	owners.Count("owned").To(out[int64]("owned"))
	owners.Aggregate("owed", add, subtract).To(out[Total]("owed"))
}

func lookups(t *topology.Topology) {
	moves := t.From(customers)
	all := t.From(clicks)
	onTime := all.Filter(isOnTime)
	cities := moves.ToTable("cities")
	onTime.LeftJoinTable(cities, leftVisit).To(out[string]("located"))
	all.LeftJoinTable(moves.ToVersionedTable("history", time.Hour), leftVisit).To(out[string]("located-then"))
	all.JoinGlobal(t.Global(pages), pageOf, visit).To(out[string]("titled"))
	cities.Suppress("calm", topology.UntilTimeLimit(30*time.Second)).To(out[string]("calm"))
	onTime.ProcessValues(numbering("numbers")).To(out[int64]("numbered"))
	onTime.ProcessValues(lookingBack(func(r *topology.Record[string, Click]) time.Time { return r.Time })).To(out[string]("trail"))
}

func publish[V any](name string, table *topology.WindowedTable[string, V]) {
	table.Stream().Map(nameWindow[V]).To(out[V](name))
}

func windows(t *topology.Topology) {
	all := t.From(clicks)
	grouped := all.GroupByKey()
	final := topology.OnWindowClose()
	tumbling := topology.Tumbling(30 * time.Second).Grace(15 * time.Second)
	publish("tumbling", grouped.Window(tumbling).Count("tumbling", final))
	publish("updates", grouped.Window(tumbling).Count("updates"))
	publish("hopping", grouped.Window(topology.Hopping(40*time.Second, 20*time.Second)).Count("hopping", final))
	publish("sliding", grouped.Window(topology.Sliding(15*time.Second)).Count("sliding", final))
	publish("sessions", grouped.Window(topology.Session(13*time.Second)).Aggregate("sessions", addClick, topology.Merger(merge), final))
	publish("views", all.GroupBy("by-page", pageOf).Window(topology.Tumbling(3*time.Minute)).Count("views", final))
}

func joins(t *topology.Topology) {
	placed, paid := t.From(orders), t.From(payments)
	within := topology.Within(20 * time.Second).Grace(5 * time.Second)
	placed.Join("inner", paid, within, pair).To(out[string]("inner"))
	placed.LeftJoin("left", paid, within, leftPair).To(out[string]("left"))
	placed.OuterJoin("outer", paid, within, outerPair).To(out[string]("outer"))
}

func foreign(t *topology.Topology) {
	latest := t.From(orders).ToTable("latest")
	cities := t.From(customers).ToTable("cities")
	latest.JoinForeign("inner", cities, customerOf, pair).To(out[string]("foreign-inner"))
	latest.LeftJoinForeign("left", cities, customerOf, leftPair).To(out[string]("foreign-left"))
}

// flight is recorded with unread records in each kind of repartition topic.
func flight(t *topology.Topology) {
	placed := t.From(orders)
	moved := placed.SelectKey(customerOf).Repartition("by-customer").MapValues(halt)
	moved.To(out[Order]("moved"))
	publish("moved-windows", moved.GroupByKey().Window(topology.Tumbling(3*time.Minute)).Count("windows", topology.OnWindowClose()))
	latest := placed.ToTable("latest")
	latest.GroupRows("by-owner", byCustomer).Aggregate("owed", haltAndAdd, subtract).To(out[Total]("moved-owed"))
	latest.JoinForeign("located", t.From(customers).ToTable("cities"), customerOf, haltAndPair).To(out[string]("moved-foreign"))
}

// decider is the port of topology.Decide, which stored a version with each state.
func decider(t *topology.Topology) {
	step := func(v versioned, c Click) versioned { return versioned{addClick(v.State, c), v.Version + 1} }
	states := t.From(clicks).GroupByKey().Aggregate("states", step, topology.ValueSerde[versioned](versionedSerde{}))
	states.Stream().MapValues(func(v versioned) int64 { return v.State.Count }).To(out[int64]("decided"))
	states.MapValues(func(v versioned) int64 { return v.Version }).To(out[int64]("versions"))
}

type versioned struct {
	State   Total
	Version int64
}

type versionedSerde struct{}

func (versionedSerde) Name() string { return "versioned(" + serde.JSON[Total]().Name() + ")" }

func (versionedSerde) Append(dst []byte, v versioned) ([]byte, error) {
	return serde.JSON[Total]().Append(binary.BigEndian.AppendUint64(dst, uint64(v.Version)), v.State)
}

func (versionedSerde) Decode(b []byte) (versioned, error) {
	if len(b) < 8 {
		return versioned{}, errors.New("the state has no version")
	}
	state, err := serde.JSON[Total]().Decode(b[8:])
	return versioned{state, int64(binary.BigEndian.Uint64(b))}, err
}

// suppressed is the port of a count that was followed by Suppress("final", UntilWindowCloses()).
func suppressed(t *topology.Topology) {
	tumbling := topology.Tumbling(30 * time.Second).Grace(15 * time.Second)
	publish("suppressed", t.From(clicks).GroupByKey().Window(tumbling).Count("counts", topology.OnWindowClose()))
}

func expiry(t *topology.Topology) {
	t.From(orders).Distinct("seen", 50*time.Second).To(out[Order]("distinct"))
	recent := t.From(customers).ToTable("recent", topology.TTL(45*time.Second))
	recent.To(out[string]("recent"))
	t.From(clicks).Filter(isOnTime).LeftJoinTable(recent, leftVisit).To(out[string]("located-recently"))
}

func idle(t *topology.Topology) {
	t.From(payments).ToTable("fresh", topology.TTL(pending), topology.WallClock(0)).To(out[string]("fresh"))
}

func calendar(t *topology.Topology) {
	grouped := t.From(clicks).GroupByKey()
	publish("days", grouped.Window(topology.Days(time.UTC)).Count("days", topology.OnWindowClose()))
	publish("weeks", grouped.Window(topology.Weeks(time.UTC, time.Sunday)).Count("weeks", topology.OnWindowClose()))
	publish("months", grouped.Window(topology.Months(time.UTC)).Count("months", topology.OnWindowClose()))
}

func calls(t *topology.Topology) {
	t.From(orders).MapValuesAsync("scoring", score).To(out[int64]("scored"))
}

func patient(t *topology.Topology) {
	joined, _ := t.From(orders).JoinTableWithin("waiting", t.From(payments).ToTable("paid"), forever, pair)
	joined.To(out[string]("awaited"))
}

func timers(t *topology.Topology) {
	placed := t.From(orders)
	due := func(r *topology.Record[string, Order]) time.Time { return r.Time.Add(25 * time.Second) }
	placed.Delay("delayed", due).MapValuesRecord(stamp).To(out[string]("delayed"))
	fired := topology.NewOutput("fired", serde.String, serde.JSON[Order]())
	deadlines := topology.NewTimers("deadlines", serde.String, serde.JSON[Order](), fired.ForwardRecord)
	set := func(c *topology.ProcessorContext, r *topology.Record[string, Order]) error {
		return deadlines.Set(c, r.Key, due(r), r.Value)
	}
	placed.Process(topology.Processor[string, Order]{Process: set, Stores: []topology.ProcessorStore{deadlines}, Outputs: []topology.ProcessorOutput{fired}}).
		Output(fired).MapValuesRecord(stamp).To(out[string]("fired"))
}

func stamp(r *topology.Record[string, Order]) (string, error) {
	return windowName(fmt.Sprint(r.Value.Cents), r.Time.UnixMilli()), nil
}

// alarms waits for the wall clock.
func alarms(t *topology.Topology) {
	paid := t.From(payments)
	paid.Delay("held", func(*topology.Record[string, string]) time.Time { return soon() }, topology.WallClock(0)).To(out[string]("held"))
	rung := topology.NewOutput("rung", serde.String, serde.String)
	bells := topology.NewTimers("bells", serde.String, serde.String, rung.ForwardRecord, topology.WallClock(0))
	set := func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
		return bells.Set(c, r.Key, soon(), r.Value)
	}
	paid.Process(topology.Processor[string, string]{Process: set, Stores: []topology.ProcessorStore{bells}, Outputs: []topology.ProcessorOutput{rung}}).
		Output(rung).To(out[string]("rung"))
}

func ranks(t *topology.Topology) {
	counts := t.From(clicks).GroupByKey().Window(topology.Tumbling(30*time.Second)).Count("counts", topology.OnWindowClose())
	sum := func(a, b int64) int64 { return a + b }
	publish("rewindowed", counts.Rewindow(topology.Tumbling(3*time.Minute)).Reduce("sums", sum, topology.OnWindowClose()))
	counts.Top("top", 2, cmp.Compare[int64]).Map(func(w topology.Window, top []topology.KeyValue[string, int64]) (string, string) {
		return windowName("top", w.Start), fmt.Sprint(top)
	}).To(out[string]("top"))
}

type (
	Account struct{ Balance int64 }
	// Deposit is a command. With a term, it also sets a timeout.
	Deposit struct {
		Cents int64
		Term  time.Duration
	}
	Deposited struct{ Balance int64 }
	Mature    struct{}
	Matured   struct{ Balance int64 }
	Booked    struct{ Entries int64 }
)

func newAccounts() *eventsource.Entity[Account] {
	return eventsource.New[Account]("accounts", eventsource.Partitions(2), eventsource.Remember(forever)).
		Command(func(a Account, d *eventsource.Decision, c Deposit) error {
			if c.Term > 0 {
				d.After(c.Term, Mature{})
			}
			return d.Record(Deposited{a.Balance + c.Cents})
		}).
		Timeout(func(a Account, d *eventsource.Decision, _ Mature) error { return d.Record(Matured(a)) }).
		Event(func(_ Account, e Deposited) Account { return Account(e) }).
		Event(func(a Account, _ Matured) Account { return a })
}

func bank(t *topology.Topology) {
	accounts := newAccounts()
	books := eventsource.New[Booked]("books", eventsource.Partitions(2)).
		React(accounts, func(key string, _ Deposited) string { return key }, func(b Booked, d *eventsource.Decision, _ Deposited) error {
			return d.Record(Booked{b.Entries + 1})
		}).
		Event(func(_, e Booked) Booked { return e })
	eventsource.Add(t, accounts, books)
	t.From(accounts.Events()).MapValues(describe).To(out[string]("accounts"))
	t.From(books.Events()).MapValues(describe).To(out[string]("books"))
}

func describe(e eventsource.Event) string { return fmt.Sprintf("%d %T%v", e.Version, e.Data, e.Data) }

func feedBank(ctx context.Context, config stream.Config, stage Stage) error {
	accounts := newAccounts()
	if stage == unread {
		w, err := stream.NewWriter(config, accounts.Commands())
		if err != nil {
			return err
		}
		defer w.Close()
		return w.Write(ctx, "bob", eventsource.Command{ID: "queued", Data: Deposit{Cents: 13}})
	}
	type deposit struct {
		key, id string
		command Deposit
		version int64
	}
	deposits := []deposit{
		{"ann", "first", Deposit{Cents: 5}, 1}, {"ann", "second", Deposit{Cents: 7}, 2},
		{"bob", "third", Deposit{Cents: 11}, 1}, {"cyd", "fixed", Deposit{Cents: 3, Term: pending}, 1},
	}
	if stage == later { // the first four are now retries
		deposits = append(deposits, deposit{"ann", "fourth", Deposit{Cents: 30}, 3})
	}
	client := accounts.Client(config, nil)
	defer client.Close()
	for _, d := range deposits {
		reply, err := client.Send(ctx, d.key, d.command, eventsource.ID(d.id))
		if err != nil {
			return fmt.Errorf("deposit %q: %w", d.id, err)
		}
		if reply.Version != d.version {
			return fmt.Errorf("deposit %q returned version %d, want %d", d.id, reply.Version, d.version)
		}
	}
	first, _, err := client.StateAt(ctx, "ann", 1)
	if err == nil && first.Balance != 5 {
		return fmt.Errorf("ann's first balance is %d, want 5", first.Balance)
	}
	return err
}

var samples = rollup.NewTopic("samples", topology.Partitions(2), topology.Retention(forever))

func meters(t *topology.Topology) {
	job := []string{"job"}
	rules := []rollup.Rule{
		{Name: "job", Match: "requests_total", By: job, Every: []time.Duration{time.Minute, 3 * time.Minute}, Outputs: []rollup.Output{rollup.Total, rollup.Increase}},
		{Name: "job2", Match: "queue_length", By: job, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Max, rollup.Avg}},
	}
	rollup.Aggregate(t.From(samples), "rules", rollup.Config{Rules: rules, Grace: 100 * time.Millisecond, Silence: 2 * time.Second}).
		Filter(isEarlyResult).
		Map(func(key string, s rollup.Sample) (string, float64) {
			return windowName(key, s.Time.UnixMilli()), s.Value
		}).
		To(out[float64]("meters"))
}

// isEarlyResult leaves out the markers at the start and the end of a series, and the windows that the samples don't fill.
func isEarlyResult(s rollup.Sample) bool {
	age := s.Time.Sub(origin)
	return !s.Stale && age%time.Minute == 0 && age > 0 && age <= 3*time.Minute
}

// feedMeters sends a sample every ten seconds for two pods. Their counters grow by one each second, and their queues
// shrink as fast.
func feedMeters(ctx context.Context, config stream.Config, stage Stage) error {
	w, err := stream.NewWriter(config, samples)
	if err != nil {
		return err
	}
	defer w.Close()
	receiver, err := metrics.NewReceiver(w, metrics.Config{})
	if err != nil {
		return err
	}
	seconds := map[Stage][]int{processed: {10, 20, 30, 40, 50, 60, 70, 80, 90}, unread: {100, 110}, later: {120, 130, 140, 150, 160, 170, 180, 190, 200}}
	for _, second := range seconds[stage] {
		var batch []rollup.Sample
		for _, pod := range []string{"a", "b"} {
			for name, value := range map[string]int{"requests_total": second, "queue_length": 1000 - second} {
				labels := rollup.NewLabels(name, map[string]string{"job": "api", "pod": pod})
				batch = append(batch, rollup.Sample{Labels: labels, Time: origin.Add(time.Duration(second) * time.Second), Value: float64(value)})
			}
		}
		if err := receiver.Write(ctx, batch...); err != nil {
			return err
		}
		time.Sleep(150 * time.Millisecond) // the grace period passes by the receiver's clock
	}
	return nil
}

func statistics(t *topology.Topology) {
	grouped := t.From(orders).GroupBy("by-customer", customerOf)
	grouped.Sum("sum", centsOf).To(out[int64]("sum"))
	grouped.Min("min", centsOf).To(out[int64]("min"))
	grouped.Mean("mean", centsOf).To(out[float64]("mean"))
	grouped.First("first").To(out[Order]("first"))
	grouped.Last("last").To(out[Order]("last"))
}

func sorted(t *topology.Topology) {
	t.From(clicks, topology.Disorder(20*time.Second)).Filter(isOnTime).ProcessValues(numbering("numbers")).To(out[int64]("sorted"))
}

type (
	Mail      struct{ Text string }
	Letter    struct{ Text string }
	Posted    struct{ Text string }
	Delivered struct{ Receipt string }
)

func newLetters() *eventsource.Entity[Posted] {
	deliver := func(ctx context.Context, r eventsource.Request[Letter]) (string, error) {
		return "got " + r.Data.Text, hang(ctx)
	}
	return eventsource.New[Posted]("letters", eventsource.Partitions(2), eventsource.Remember(forever)).
		Command(func(_ Posted, d *eventsource.Decision, c Mail) error {
			d.Call(Letter(c))
			return d.Record(Posted(c))
		}).
		Call(deliver, func(_ Posted, d *eventsource.Decision, r eventsource.Result[Letter, string]) error {
			return d.Record(Delivered{r.Value})
		}, eventsource.GiveUpAfter(forever)).
		Event(func(_, e Posted) Posted { return e }).
		Event(func(p Posted, _ Delivered) Posted { return p })
}

// post is recorded while its entity waits for a call.
func post(t *topology.Topology) {
	letters := newLetters()
	eventsource.Add(t, letters)
	t.From(letters.Events()).MapValues(describe).To(out[string]("letters"))
}

func feedPost(ctx context.Context, config stream.Config, stage Stage) error {
	if stage == unread {
		return nil
	}
	client := newLetters().Client(config, nil)
	defer client.Close()
	_, err := client.Send(ctx, string(stage), Mail{"hello"}, eventsource.ID(string(stage)))
	return err
}
