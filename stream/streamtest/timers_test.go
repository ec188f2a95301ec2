package streamtest_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	// The value of a command is the number of seconds after which the timer of its key fires, or -1 to cancel it.
	timerCommands = topology.NewTopic("commands", serde.String, serde.Int64)
	timerResults  = topology.NewTopic("fired", serde.String, serde.Int64)
)

type timerRecord = topology.Record[string, int64]

func clockIf(wall bool) []topology.TimerOption {
	if wall {
		return []topology.TimerOption{topology.WallClock(0)}
	}
	return nil
}

// timerTopology sets timers behind a repartition. A timer of an odd number of seconds sets another one, a second later.
func timerTopology(wall bool, fail func(key string) error, opts ...topology.Option) *topology.Topology {
	out := topology.NewOutput("fired", serde.String, serde.Int64)
	var timers *topology.Timers[string, int64]
	timers = topology.NewTimers("timers", serde.String, serde.Int64, func(c *topology.ProcessorContext, r *timerRecord) error {
		if _, set, err := timers.When(c, r.Key); set || err != nil {
			return fmt.Errorf("the timer is still set, or: %w", err)
		}
		if fail != nil {
			if err := fail(r.Key); err != nil {
				return err
			}
		}
		if r.Value%2 == 1 {
			if err := timers.Set(c, r.Key, r.Time.Add(time.Second), r.Value+1); err != nil {
				return err
			}
		}
		return out.Forward(c, r.Key, r.Value)
	}, clockIf(wall)...)
	top := topology.New()
	p := top.From(timerCommands).Repartition("again").Process(topology.Processor[string, int64]{
		Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *timerRecord) error {
			if r.Value < 0 {
				return timers.Cancel(c, r.Key)
			}
			return timers.Set(c, r.Key, r.Time.Add(time.Duration(r.Value)*time.Second), r.Value)
		},
	}, opts...)
	p.Output(out).To(timerResults)
	return top
}

// timerModel is the topology without an engine.
type timerModel struct {
	pending map[string][2]int64 // time in seconds, and value
	fired   []string
}

func (m *timerModel) fireBefore(limit int64) {
	for key := range maps.Clone(m.pending) {
		for t, set := m.pending[key]; set && t[0] < limit; t, set = m.pending[key] {
			m.fired = append(m.fired, fmt.Sprint(t[0], " ", key, " ", t[1]))
			delete(m.pending, key)
			if t[1]%2 == 1 {
				m.pending[key] = [2]int64{t[0] + 1, t[1] + 1}
			}
		}
	}
}

// TestTimersAgainstAModel sets, replaces and cancels timers, with crashes, live and as a backlog.
func TestTimersAgainstAModel(t *testing.T) {
	slow.Extra(t)
	for seed := range slow.Rounds[uint64](6, 60) {
		random := rand.New(rand.NewPCG(seed, 0))
		wall := seed%3 == 0
		backlog := seed%3 == 1
		options := []streamtest.Option{streamtest.Partitions(1 + int32(seed%4))}
		if backlog {
			options = append(options, streamtest.ManualCommit())
		}
		d := streamtest.New(t, timerTopology(wall, nil), options...)
		in := d.Input(timerCommands)
		m := timerModel{pending: map[string][2]int64{}}
		now := d.Now()
		for range 150 {
			step := time.Duration(random.IntN(3)) * time.Second
			now = now.Add(step)
			if wall {
				d.Advance(step)
				m.fireBefore(now.Unix() + 1)
			}
			m.fireBefore(now.Unix())
			key := fmt.Sprint("k", random.IntN(8))
			value := random.Int64N(12)
			if value == 0 {
				value = -1
			}
			m.pending[key] = [2]int64{now.Unix() + value, value}
			if value < 0 {
				delete(m.pending, key)
			}
			in.Send(key, value, now)
			if random.IntN(20) == 0 {
				d.Crash()
			}
		}
		end := now.Add(time.Hour)
		in.Send("end", -1, end)
		for range 70 { // the other partitions become idle
			d.Advance(time.Second)
			d.Commit()
		}
		m.fireBefore(end.Unix())
		var got []string
		last := map[int32]time.Time{}
		for _, r := range d.Output(timerResults).Read() {
			got = append(got, fmt.Sprint(r.Time.Unix(), " ", r.Key, " ", r.Value))
			if r.Time.Before(last[r.Partition]) {
				t.Errorf("seed %d: %v fired after a timer of %v", seed, r, last[r.Partition])
			}
			last[r.Partition] = r.Time
		}
		slices.Sort(got)
		slices.Sort(m.fired)
		if !slices.Equal(got, m.fired) || len(got) < 20 {
			t.Fatalf("seed %d: fired\n%v\nwant\n%v", seed, got, m.fired)
		}
	}
}

// TestManyTimers has more timers than a task keeps in memory, in random order.
func TestManyTimers(t *testing.T) {
	slow.Test(t)
	const n = 20_000
	d := streamtest.New(t, timerTopology(true, nil), streamtest.ManualCommit())
	in := d.Input(timerCommands)
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(n) {
		in.Send(fmt.Sprint(i), 2*int64(i+1), d.Now())
	}
	d.Commit()
	d.Advance(n * time.Second)
	d.Restart()
	d.Advance(n * time.Second)
	d.Commit()
	got := d.Output(timerResults).Read()
	for i, r := range got {
		if r.Key != fmt.Sprint(i) {
			t.Fatalf("timer %d is %v", i, r)
		}
	}
	if len(got) != n {
		t.Errorf("%d of %d timers have fired", len(got), n)
	}
}

func TestPolicyCoversTimers(t *testing.T) {
	calls := 0
	d := streamtest.New(t, timerTopology(true, func(key string) error {
		switch key {
		case "error":
			calls++
			return errors.New("bad key")
		case "panic":
			panic("bad key")
		}
		return nil
	}, topology.Named("p"), topology.OnError(topology.Retry(2, time.Second).Then(topology.DeadLetter("letters")))))
	in := d.Input(timerCommands)
	for _, key := range []string{"error", "good", "panic"} {
		in.Send(key, 2, d.Now())
	}
	for range 10 {
		d.Advance(time.Second)
	}
	var keys []string
	letters := d.Output(topology.NewTopic("letters", serde.String, serde.Int64))
	for _, r := range append(d.Output(timerResults).Read(), letters.Read()...) {
		keys = append(keys, r.Key)
	}
	if got := strings.Join(keys, " "); got != "good error panic" || calls < 2 {
		t.Errorf("result and dead letters: %s, after %d calls", got, calls)
	}
}

func TestTimersBelongToOneProcessor(t *testing.T) {
	top := topology.New()
	timers := topology.NewTimers[string, int64]("timers", serde.String, serde.Int64, nil)
	for range 2 {
		top.From(timerCommands).Process(topology.Processor[string, int64]{
			Stores: []topology.ProcessorStore{timers}, Process: func(*topology.ProcessorContext, *timerRecord) error { return nil },
		})
	}
	if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), "two processors") || !strings.Contains(err.Error(), "the function passed to these timers is nil") {
		t.Errorf("Build returned %v", err)
	}
}

// TestDelay checks the order of delayed records, and that none of them is late for a window behind a repartition.
func TestDelay(t *testing.T) {
	for _, wall := range []bool{false, true} {
		top := topology.New()
		source := top.From(timerCommands)
		until := func(r *timerRecord) time.Time { return r.Time.Add(time.Duration(r.Value) * time.Second) }
		delayed := source.Delay("delay", until, clockIf(wall)...)
		delayed.To(timerResults)
		all := delayed.GroupBy("all", func(int64) string { return "all" })
		all.Window(topology.Tumbling(time.Second).Grace(0)).Count("counts")
		d := streamtest.New(t, top)
		in := d.Input(timerCommands)
		random := rand.New(rand.NewPCG(2, 2))
		now := d.Now()
		var want []streamtest.Record[string, int64]
		for i := range 200 {
			d.Advance(time.Second)
			now = now.Add(time.Second)
			key := fmt.Sprint(i)
			value := 1 + random.Int64N(30)
			want = append(want, streamtest.Record[string, int64]{Key: key, Value: value, Time: now.Add(time.Duration(value) * time.Second)})
			in.Send(key, value, now, topology.Header{Key: "h", Value: []byte(key)})
			if i%50 == 0 {
				d.Restart()
			}
		}
		d.Advance(time.Hour)
		in.Send("end", 1000, now.Add(time.Hour))
		slices.SortStableFunc(want, func(a, b streamtest.Record[string, int64]) int { return cmp.Compare(a.Time.Unix(), b.Time.Unix()) })
		got := d.Output(timerResults).Read()
		if !slices.EqualFunc(got, want, func(g, w streamtest.Record[string, int64]) bool {
			return g.String() == w.String() && len(g.Headers) == 1 && string(g.Headers[0].Value) == w.Key
		}) {
			t.Errorf("wall %v: got\n%v\nwant\n%v", wall, got, want)
		}
		if n := d.Dropped("counts", "late") + d.Dropped("counts", "window-closed"); n > 0 {
			t.Errorf("wall %v: %d delayed records were too late", wall, n)
		}
	}
}

// Without InOrder, the task behind the repartition would get the records partition by partition.
func TestInOrder(t *testing.T) {
	top := topology.New()
	all := top.From(timerCommands).SelectKey(func(int64) string { return "all" }).Repartition("all")
	all.InOrder().To(timerResults)
	d := streamtest.New(t, top, streamtest.Partitions(4), streamtest.ManualCommit())
	in := d.Input(timerCommands)
	for i := range int64(50) {
		in.Send(fmt.Sprint(i), i, d.Now().Add(time.Duration(i)*time.Second))
	}
	d.Commit()
	got := d.Output(timerResults).Read()
	if len(got) != 50 || !slices.IsSortedFunc(got, func(a, b streamtest.Record[string, int64]) int { return cmp.Compare(a.Value, b.Value) }) {
		t.Errorf("got %v", got)
	}
}
