package eventsource_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The values of these topics are "<the entity's key> <text>". Their own keys are unrelated.
var (
	placedTopic = topology.NewTopic("placed", serde.String, serde.String)
	paidTopic   = topology.NewTopic("paid", serde.String, serde.String)
)

type commandStream = topology.Stream[string, eventsource.Command]

// commandsFrom turns a topic's records into notes. The text "paid" also cancels the timeout "expired".
func commandsFrom(in *topology.Stream[string, string]) *commandStream {
	return in.SelectKey(func(value string) string { return strings.Fields(value)[0] }).MapValues(func(value string) eventsource.Command {
		do := Do{Text: strings.Fields(value)[1]}
		if do.Text == "paid" {
			do.Cancel = "expired"
		}
		return eventsource.Command{ID: do.Text, Data: do}
	})
}

func diaryIn(t *testing.T, top *topology.Topology, entity *eventsource.Entity[[]string], options ...streamtest.Option) diary {
	driver := streamtest.New(t, top, append(options, streamtest.ManualCommit())...)
	replies := driver.Output(topology.NewTopic("accounts-replies", serde.String, serde.String))
	return diary{&script{Driver: driver, t: t, replies: replies}, entity, driver.Output(entity.Events())}
}

// notesByKey commits, and returns the texts of each key's new events.
func (d diary) notesByKey() map[string][]string {
	d.Commit()
	notes := map[string][]string{}
	for _, r := range d.notes.Read() {
		notes[r.Key] = append(notes[r.Key], r.Value.Data.(Noted).Text)
	}
	return notes
}

func (d diary) expectByKey(want string) {
	d.t.Helper()
	if got := fmt.Sprint(d.notesByKey()); got != want {
		d.t.Errorf("the notes are\n got: %s\nwant: %s", got, want)
	}
}

// Each input partition is processed to its end before the next one, as can happen with a backlog.
func TestStreamsSendTheirCommandsInOrder(t *testing.T) {
	isEven := func(c eventsource.Command) bool { return c.ID[len(c.ID)-1]%2 == 0 }
	programs := map[string]func(placed, paid *commandStream, to topology.Topic[string, eventsource.Command]){
		"separate": func(placed, paid *commandStream, to topology.Topic[string, eventsource.Command]) {
			paid.To(to)
			placed.To(to)
		},
		"merged": func(placed, paid *commandStream, to topology.Topic[string, eventsource.Command]) {
			paid.Merge(placed).To(to)
		},
		"with InOrder": func(placed, paid *commandStream, to topology.Topic[string, eventsource.Command]) {
			paid.Merge(placed).InOrder().To(to)
		},
		"branched": func(placed, paid *commandStream, to topology.Topic[string, eventsource.Command]) {
			for _, branch := range paid.Branch(isEven) {
				branch.To(to)
			}
			placed.To(to)
		},
	}
	for name, send := range programs {
		t.Run(name, func(t *testing.T) {
			orders := newDiary(nil)
			top := topology.New()
			send(commandsFrom(top.From(placedTopic)), commandsFrom(top.From(paidTopic)), orders.Commands())
			eventsource.Add(top, orders)
			d := diaryIn(t, top, orders, streamtest.Partitions(2), streamtest.Partitions(3, "paid"))
			inputs := []*streamtest.Input[string, string]{
				d.Input(paidTopic).Partition(2), d.Input(paidTopic).Partition(0), d.Input(placedTopic).Partition(1), d.Input(placedTopic).Partition(0),
			}
			start := d.Now()
			d.Advance(time.Minute)

			random := rand.New(rand.NewPCG(1, 2))
			want := map[string][]string{}
			sends := make([][]func(), len(inputs))
			for n := range 60 {
				key, input := fmt.Sprint("k", random.IntN(5)), random.IntN(len(inputs))
				want[key] = append(want[key], fmt.Sprint(n))
				sends[input] = append(sends[input], func() {
					inputs[input].Send(fmt.Sprint(n), fmt.Sprint(key, " ", n), start.Add(time.Duration(n)*time.Second))
				})
			}
			for _, send := range slices.Concat(sends...) {
				send()
			}
			if got := d.notesByKey(); !maps.EqualFunc(got, want, slices.Equal) {
				t.Errorf("the notes are\n got: %v\nwant: %v", got, want)
			}
		})
	}
}

// The entity's backlog may still produce an event that precedes the other stream's waiting record. That holds however long the
// entity's task restores, and wherever the two streams meet.
func TestStreamsWaitForTheEntityWhoseEventsTheyRead(t *testing.T) {
	for name, send := range map[string]func(a, b *commandStream, to topology.Topic[string, eventsource.Command]){
		"separate": func(a, b *commandStream, to topology.Topic[string, eventsource.Command]) {
			a.To(to)
			b.To(to)
		},
		"with InOrder": func(a, b *commandStream, to topology.Topic[string, eventsource.Command]) { a.Merge(b).InOrder().To(to) },
	} {
		t.Run(name, func(t *testing.T) {
			orders := newDiary(nil)
			top := topology.New()
			eventsource.Add(top, orders)
			fromEvents := top.From(orders.Events()).MapValues(func(eventsource.Event) eventsource.Command { return eventsource.Command{} })
			send(commandsFrom(top.From(paidTopic)), fromEvents, orders.Commands())
			built, err := top.Build()
			if err != nil {
				t.Fatal(err)
			}
			p := plan.Open(built).For("app")
			for _, sub := range p.SubTopologies {
				for i, source := range sub.Sources {
					if source.Ordered || source.Name == orders.Events().Name {
						checkWaitForEntity(t, progress.NewTracker(p, "app", sub.ID, progress.DefaultLimits), source, i)
					}
				}
			}
		})
	}
}

// checkWaitForEntity takes an hour of snapshots in each of three situations. All topics but the entity's commands are empty.
func checkWaitForEntity(t *testing.T, tracker *progress.Tracker, source plan.Source, index int) {
	var now, committed, end int64
	for _, situation := range []struct {
		name    string
		advance func()
		waits   bool
	}{
		{"restores", func() { end = 1 }, true},
		{"keeps up with reads", func() { committed, end = end, end+1 }, false},
		{"has caught up", func() { committed = end }, false},
	} {
		var latest plan.InputProgress
		for range 60 {
			now += time.Minute.Milliseconds()
			situation.advance()
			snapshot := progress.NewSnapshot(now)
			for _, topic := range tracker.Topics() {
				if topic == "accounts-commands" {
					snapshot.Add(topic, committed, checkpoint.Initial(), end)
				} else {
					snapshot.Add(topic, 0, checkpoint.Initial(), 0)
				}
			}
			latest = tracker.Observe(snapshot).Inputs[index]
		}
		if isProven := latest.Due != nil; source.Ordered && isProven == situation.waits {
			t.Errorf("while the entity %s, the order of %s is proven: %v", situation.name, source.Name, isProven)
		}
		if source.Name == "accounts-events" && latest.Idle[0] == situation.waits {
			t.Errorf("while the entity %s, its events are idle: %v", situation.name, latest.Idle[0])
		}
	}
}

func TestStreamThatKeepsItsKeysSendsCommandsDirectly(t *testing.T) {
	orders := newDiary(nil)
	top := topology.New()
	top.From(paidTopic).MapValues(func(id string) eventsource.Command { return eventsource.Command{ID: id, Data: Do{}} }).To(orders.Commands())
	if description, err := top.Describe(); err != nil || strings.Contains(description, "repartition") {
		t.Errorf("the plan is\n%s(%v)", description, err)
	}
}

// commandsTopic returns an entity's commands topic. Without relays, it hides the serde's type, which results in the plan that
// Leat 0.3 made.
func commandsTopic(orders *eventsource.Entity[[]string], relays bool) topology.Topic[string, eventsource.Command] {
	type hidden struct {
		topology.Serde[eventsource.Command]
	}
	commands := orders.Commands()
	if !relays {
		commands.Value = hidden{commands.Value}
	}
	return commands
}

func TestDeployAddsAndRemovesTheRelays(t *testing.T) {
	orders := newDiary(nil)
	program := func(relays bool) *topology.Topology {
		commands := commandsTopic(orders, relays)
		top := topology.New()
		eventsource.Add(top, orders)
		commandsFrom(top.From(placedTopic).Repartition("by-id").Distinct("seen", time.Hour)).To(commands)
		commandsFrom(top.From(paidTopic).Delay("settled", func(r *topology.Record[string, string]) time.Time {
			return r.Time.Add(time.Minute)
		}, topology.WallClock(0))).To(commands)
		return top
	}
	d := diaryIn(t, program(false), orders, streamtest.Partitions(2))
	for round, relays := range []bool{true, false, true} {
		d.Input(paidTopic).Send(fmt.Sprint(round), fmt.Sprint("a delayed", round), d.Now())
		d.Commit()
		d.Input(placedTopic).Send(fmt.Sprint(round), fmt.Sprint("a placed", round), d.Now())
		if err := d.Deploy(program(relays)); err != nil {
			t.Fatal(err)
		}
		d.Commit()
		d.Advance(time.Hour)
		d.expectByKey(fmt.Sprintf("map[a:[placed%d delayed%[1]d]]", round))
	}
}

// Each step finds a backlog in which the two inputs take turns.
func TestBacklogsKeepTheirOrderAfterAnUpgradeAndARescale(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	program := func(relays bool, partitions int32) *topology.Topology {
		orders := newDiary(nil, eventsource.Partitions(partitions))
		top := topology.New()
		eventsource.Add(top, orders)
		commandsFrom(top.From(paidTopic)).To(commandsTopic(orders, relays))
		commandsFrom(top.From(placedTopic)).To(commandsTopic(orders, relays))
		return top
	}
	var writers []*stream.Writer[string, string]
	for _, topic := range []topology.Topic[string, string]{placedTopic, paidTopic} {
		c.createTopic(topic.Name, nil)
		w, err := stream.NewWriter(c.config, topic)
		c.must(err)
		defer w.Close()
		writers = append(writers, w)
	}
	start := time.Now().Add(-time.Minute)
	client := c.client(newDiary(nil), nil)
	var want []string
	run := func(top *topology.Topology, commands int) {
		for range commands {
			n := len(want)
			want = append(want, fmt.Sprint(n))
			r := &topology.Record[string, string]{Key: fmt.Sprint(n), Value: fmt.Sprint("a ", n), Time: start.Add(time.Duration(n) * time.Second)}
			c.must(writers[n%2].WriteRecords(c.ctx, r))
		}
		_, stop := c.startTopology(top)
		defer stop()
		notes, _, err := client.Await(c.ctx, "a", func(notes []string) bool { return len(notes) >= len(want) })
		if err != nil || !slices.Equal(notes, want) {
			t.Fatalf("the notes are %v, want %v (%v)", notes, want, err)
		}
	}
	run(program(false, 2), 1)
	run(program(true, 2), 10)
	c.must(c.admin.AddPartitions(c.ctx, 4, placedTopic.Name, paidTopic.Name))
	c.rescale(c.config.AppID, program(true, 4), 4)
	run(program(true, 4), 10)
	run(program(false, 4), 1)
}

// withPayments returns orders that expire after a minute, and that a stream sends commands to.
func withPayments(t *testing.T, keys []string, others func(*eventsource.Entity[[]string]) []eventsource.AnyEntity) diary {
	orders := newDiary(nil)
	top := topology.New()
	eventsource.Add(top, append(others(orders), orders)...)
	commandsFrom(top.From(paidTopic)).To(orders.Commands())
	d := diaryIn(t, top, orders)
	for _, key := range keys {
		d.do(key, Do{Text: "set", Set: waits{"expired": time.Minute}})
	}
	d.notesByKey()
	d.expectReplies(slices.Repeat([]string{"1 1"}, len(keys))...)
	return d
}

func alone(*eventsource.Entity[[]string]) []eventsource.AnyEntity { return nil }

func TestLateCommandWaitsForAnEarlierPayment(t *testing.T) {
	d := withPayments(t, []string{"paid", "unpaid", "paid-late"}, alone)
	d.Input(paidTopic).Send("1", "paid paid", d.Now())
	d.Advance(time.Hour)
	d.Input(paidTopic).Send("2", "paid-late paid", d.Now().Add(-time.Minute))
	for _, key := range []string{"paid", "unpaid", "paid-late", "no-timeout"} {
		d.do(key, Do{Text: "first"}, asCaller)
		d.do(key, Do{Text: "second"})
		d.do(key, Do{Text: "first"}, asCaller)
	}
	d.expectByKey("map[no-timeout:[first second] paid:[paid first second] paid-late:[expired paid first second] unpaid:[expired first second]]")

	answered := map[string]int{}
	for _, r := range d.replies.Read() {
		if slices.ContainsFunc(r.Headers, func(h topology.Header) bool { return h.Key == asCaller.Key }) && !strings.Contains(r.Value, "error") {
			answered[r.Key]++
		}
	}
	if want := "map[no-timeout:2 paid:2 paid-late:2 unpaid:2]"; fmt.Sprint(answered) != want {
		t.Errorf("the callers' replies are %v, want %s", answered, want)
	}
}

func TestLateCommandsKeepTheirPlaceAmongTimeouts(t *testing.T) {
	d := withPayments(t, []string{"a"}, alone)
	d.do("a", Do{Text: "more", Set: waits{"second": 2 * time.Minute, "cancelled": 3 * time.Minute}})
	d.notesByKey()
	d.Input(paidTopic).Send("1", "b unrelated", d.Now()) // holds back the clock until it is committed
	d.Advance(90 * time.Second)
	d.do("a", Do{Text: "at-90"})
	d.Advance(30 * time.Second)
	d.do("a", Do{Text: "at-120", Cancel: "cancelled"})
	d.Advance(time.Hour)
	d.Crash()
	d.expectByKey("map[a:[expired at-90 second at-120] b:[unrelated]]")
}

// The stream's last record is from before the deadline, but its partition's time has already passed the deadline.
func TestCommandDoesNotOvertakeItsSendersLateCommand(t *testing.T) {
	d := withPayments(t, []string{"a"}, alone)
	start := d.Now()
	d.Input(paidTopic).Send("1", "a late", start.Add(90*time.Second))
	d.Input(paidTopic).Send("1", "a later", start.Add(91*time.Second))
	d.Input(paidTopic).Send("1", "a paid", start)
	d.Advance(time.Hour)
	d.expectByKey("map[a:[expired late later paid]]")
}

// watcher returns a saga whose timeout is set by the note "set" and cancelled by the note given.
func watcher(orders *eventsource.Entity[[]string], cancelledBy string, expired *bool) *eventsource.Entity[int] {
	return eventsource.New[int]("saga").
		React(orders, func(key string, _ Noted) string { return key }, func(_ int, d *eventsource.Decision, n Noted) error {
			if n.Text == "set" {
				d.After(10*time.Minute, Expire{})
			} else if n.Text == cancelledBy {
				d.Cancel[Expire]()
			}
			return nil
		}).
		Timeout(func(int, *eventsource.Decision, Expire) error { *expired = true; return nil })
}

// The order's timeout is due after one minute, the late command is stored after two, and the saga's timeout is due after ten.
func TestLateCommandMeetsADeadlineDownstream(t *testing.T) {
	for name, c := range map[string]struct {
		payment, cancelledBy string
		isLoop               bool
		want                 string
	}{
		"after a payment":    {"a paid", "late", false, "map[a:[paid late]]"},
		"after the timeout":  {"b unrelated", "late", false, "map[a:[expired late] b:[unrelated]]"},
		"the timeout itself": {"b unrelated", "expired", false, "map[a:[expired late] b:[unrelated]]"},
		"in a loop":          {"b unrelated", "late", true, "map[a:[expired late] b:[unrelated]]"},
	} {
		t.Run(name, func(t *testing.T) {
			var expired bool
			d := withPayments(t, []string{"a"}, func(orders *eventsource.Entity[[]string]) []eventsource.AnyEntity {
				saga := watcher(orders, c.cancelledBy, &expired)
				if c.isLoop {
					saga = saga.Sends[Do](orders)
				}
				return []eventsource.AnyEntity{saga}
			})
			d.Input(paidTopic).Send("1", c.payment, d.Now())
			d.Advance(2 * time.Minute)
			d.do("a", Do{Text: "late"})
			d.Advance(time.Hour)
			d.expectByKey(c.want)
			if expired {
				t.Error("the saga's timeout has fired")
			}
		})
	}
}

// A deadline downstream must wait for the order's timeout, but still take effect.
func TestDeadlineDownstreamOfALateCommandTakesEffect(t *testing.T) {
	var expired bool
	d := withPayments(t, []string{"a"}, func(orders *eventsource.Entity[[]string]) []eventsource.AnyEntity {
		return []eventsource.AnyEntity{watcher(orders, "nothing", &expired)}
	})
	d.Input(paidTopic).Send("1", "b unrelated", d.Now())
	d.Advance(2 * time.Minute)
	d.do("a", Do{Text: "late"})
	d.Advance(time.Hour)
	d.expectByKey("map[a:[expired late] b:[unrelated]]")
	if !expired {
		t.Error("the saga's timeout hasn't fired")
	}
}

// The delayed stream writes no internal topic, but the entity must still wait for its timers.
func TestTimeoutWaitsForADelayedCommand(t *testing.T) {
	for _, path := range []string{"directly", "through a topic"} {
		t.Run(path, func(t *testing.T) {
			orders := newDiary(nil)
			top := topology.New()
			eventsource.Add(top, orders)
			settled := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(30 * time.Second) }
			payments := top.From(paidTopic).Delay("settled", settled, topology.WallClock(2*time.Hour))
			if path != "directly" {
				between := topology.NewTopic("between", serde.String, serde.String)
				payments.To(between)
				payments = top.From(between)
			}
			payments.MapValues(func(id string) eventsource.Command {
				return eventsource.Command{ID: id, Data: Do{Text: id, Cancel: "expired"}}
			}).To(orders.Commands())
			d := diaryIn(t, top, orders)
			d.do("a", Do{Text: "set", Set: waits{"expired": time.Minute}})
			d.Input(paidTopic).Send("a", "paid", d.Now())
			d.Commit()
			d.Advance(time.Hour) // both deadlines pass, but the delay's idle time doesn't
			d.expectByKey("map[a:[set]]")
			d.Advance(3 * time.Hour)
			d.expectByKey("map[a:[paid]]")
		})
	}
}

// A stream always commits its records five seconds after they arrive, as it does if its lookups miss. That lag must delay the
// timeouts only once, even if the entity is in a loop with a saga.
func TestSlowStreamDelaysTimeoutsByItsLag(t *testing.T) {
	const lag, seconds = 5, 60
	for _, hasSaga := range []bool{false, true} {
		orders := newDiary(nil)
		entities := []eventsource.AnyEntity{orders}
		if hasSaga {
			entities = append(entities, watcher(orders, "nothing", new(bool)).Sends[Do](orders))
		}
		top := topology.New()
		eventsource.Add(top, entities...)
		commandsFrom(top.From(paidTopic)).To(orders.Commands())
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		p := plan.Open(built).For("app")
		sub := slices.IndexFunc(p.SubTopologies, func(s plan.SubTopology) bool { return s.Sources[0].Name == orders.Commands().Name })
		tracker := progress.NewTracker(p, "app", sub, progress.Limits{})
		var proven int64
		for now := int64(lag); now <= seconds; now++ {
			snapshot := progress.NewSnapshot(now * 1000)
			for _, topic := range tracker.Topics() {
				if topic == paidTopic.Name {
					snapshot.Add(topic, now-lag, checkpoint.Initial(), now)
				} else {
					snapshot.Add(topic, 0, checkpoint.Initial(), 0)
				}
			}
			proven = tracker.Observe(snapshot).Clock.Proven
		}
		if behind := seconds*1000 - proven; behind != lag*1000 {
			t.Errorf("with a saga: %v: the clock is %d ms behind, want %d s", hasSaga, behind, lag)
		}
	}
}
