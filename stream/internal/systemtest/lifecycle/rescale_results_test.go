package lifecycle_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// eachOperator runs a test for the operators. The thorough ones are interrupted everywhere, and of the others every
// nth is interrupted once. LEAT_RESCALE_CASES is a number of cases that are all thorough.
func eachOperator(t *testing.T, nth uint64, thorough []string, test func(r *rescaleRig, seed uint64, operator string, rescale func())) {
	names := slices.Sorted(maps.Keys(operators))
	cases, err := strconv.Atoi(os.Getenv("LEAT_RESCALE_CASES"))
	if err != nil {
		cases = len(names)
	}
	for seed := range uint64(cases) {
		name := names[seed%uint64(len(names))]
		everywhere := err == nil || slices.Contains(thorough, name)
		sampled := everywhere || seed%nth == 0
		if !sampled || (!slow.Enabled() && name != thorough[0]) {
			continue
		}
		t.Run(fmt.Sprint(seed, " ", name), func(t *testing.T) {
			r := newRescaleRig(t)
			// Records wait for their turn as long as it takes, so the app stops with some that it has read but not processed.
			r.config.OrderDelay = time.Hour
			r.config.IdleTimeout = time.Hour
			test(r, seed, name, func() {
				if everywhere {
					r.interruptEverywhere()
				} else if r.interrupt(2 + int(seed)%12) {
					r.rescale(after)
				}
			})
		})
	}
}

func TestStateBehindRepartitions(t *testing.T) {
	slow.Extra(t)
	eachOperator(t, 3, []string{"streams", "records"}, func(r *rescaleRig, seed uint64, name string, rescale func()) {
		if name == "records" { // the other programs have state, which needs transactions
			r.config.Guarantee = stream.AtLeastOnce
		}
		p := newModelProgram(name, true)
		h := &inputGenerator{Rand: rand.New(rand.NewPCG(seed, 7)), now: 100}
		early := h.until(600, before, 0)
		middle := h.until(800, before, 0)
		later := h.until(endOfInput, before, before)
		r.use(p.topology(r.prefix))
		// One partition is behind, so the others wait for it in the repartition topics.
		isBehind := func(e event) bool { return e.Partition == 0 }
		r.write(append(early, slices.DeleteFunc(slices.Clone(middle), isBehind)...)...)
		r.runInput(0)
		rescale()
		r.write(append(slices.DeleteFunc(middle, func(e event) bool { return !isBehind(e) }), later...)...)
		r.verify(p.results(h.all))
		committed := r.committed()
		for p := range committed {
			if _, split := committed[client.Partition{Topic: p.Topic, Partition: after - 1}]; !split && strings.HasSuffix(p.Topic, "-repartition") {
				r.Errorf("topic %s was not rescaled", p.Topic)
			}
		}
	})
}

// endOfInput is a time that closes all windows.
const endOfInput = 100_000

// inputGenerator generates input by key, and remembers it for the model.
type inputGenerator struct {
	*rand.Rand
	now int64
	all []event
}

// until returns records up to a time for n partitions, some of them late. Then all partitions reach that time.
func (h *inputGenerator) until(end int64, n int32, ticks int32) (events []event) {
	for ; h.now < min(end, 1000); h.now += h.Int64N(6) {
		key := fmt.Sprint("k", h.IntN(16))
		at := h.now / 2 * 2
		if h.IntN(4) == 0 {
			at -= h.Int64N(40)
		}
		events = append(events, keyed([]string{"rows", "events"}[h.IntN(2)], key, fmt.Sprint(key, "/", len(h.all)+len(events)), at, n))
	}
	for p := range ticks {
		for _, topic := range []string{"rows", "events"} {
			events = append(events, event{Topic: topic, Partition: p, Value: tick, At: end})
		}
	}
	h.all = append(h.all, events...)
	h.now += 50 // no record has the time of a tick
	return events
}

// The inputs have unread records from before and after they got more partitions.
func TestStateOfInputs(t *testing.T) {
	slow.Extra(t)
	eachOperator(t, 1, []string{"timers", "session", "table"}, func(r *rescaleRig, seed uint64, name string, rescale func()) {
		if seed%8 == 1 {
			r.config.StateDir = r.TempDir() // it stays, with the rows of all keys
		}
		p := newModelProgram(name, false)
		h := &inputGenerator{Rand: rand.New(rand.NewPCG(seed, 7)), now: 100}
		read := h.until(400, before, before)
		unread := h.until(700, before, after)
		later := h.until(endOfInput, after, after)
		r.use(p.topology(r.prefix))
		r.write(read...)
		r.runInput(1)
		old := len(unread) - 2*after
		r.write(unread[:old]...)
		r.grow(after, "events", "rows")
		r.write(append(unread[old:], later...)...)
		if len(plan.Open(r.plan).SubTopologies[0].Stores) > 0 {
			r.refusesToStart(fmt.Sprint("--rescale ", after))
		}
		if name != "records" { // that app has nothing to rescale
			rescale()
		}
		r.verify(p.results(h.all))
	})
}

func join(a, b string) string { return a + b }

// round returns a record with the same value for each of many keys.
func round(topic, value string, at int64, n int32) (events []event) {
	for key := range 40 {
		events = append(events, keyed(topic, fmt.Sprint("k", key), value, at, n))
	}
	return events
}

// awaitRows waits until the last value of each key of a round is the wanted one.
func (r *rescaleRig) awaitRows(want func(key string) string) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), await.Timeout)
	defer cancel()
	rows := map[string]string{}
	for record, err := range stream.Read(ctx, r.config, r.topic("out")) {
		if err != nil {
			break
		}
		rows[record.Key] = record.Value
		if !slices.ContainsFunc(round("", "", 0, 1), func(e event) bool { return rows[e.Key] != want(e.Key) }) {
			return
		}
	}
	r.Fatalf("the rows are %v", rows)
}

// The records of a key keep their order, whatever their timestamps say. Each rescale finds the leftovers of the one before.
func TestOrderOfKeysOverTwoRescales(t *testing.T) {
	slow.Extra(t)
	for name, operators := range map[string]func(*text) *text{
		"state of the input": func(s *text) *text { return s.GroupByKey().Reduce("all", join).Stream() },
		"values with a version": func(s *text) *text {
			return s.GroupByKey().Reduce("all", join, topology.Migrate(2, strings.ToUpper)).Stream()
		},
		"behind a repartition": func(s *text) *text {
			return s.Repartition("again").GroupByKey().Reduce("all", join).Stream()
		},
		"behind a sorted repartition": func(s *text) *text {
			return s.Repartition("again").InOrder().GroupByKey().Reduce("all", join).Stream()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRescaleRig(t)
			r.build(func(events, _ func() *text) *text { return operators(events()) })
			r.write(round("events", "a", 10, before)...)
			r.runInput(0)
			want := "a"
			at := int64(10)
			for _, n := range [][2]int32{{before, after}, {after, 2 * after}} {
				at += 100
				r.write(round("events", "b", at, n[0])...)
				r.grow(int(n[1]), "events")
				r.write(round("events", "c", at-50, n[1])...)
				r.rescale(n[1])
				_, stop := r.start()
				want += "bc"
				r.awaitRows(func(string) string { return want })
				if report := r.rescale(n[1]); len(report.Topics) > 0 {
					t.Errorf("a repeated rescale has changed %v", report.Topics)
				}
				stop()
			}
		})
	}
}

// A new task has inherited records with a later time than its own partition has, and they still wait in a sorted repartition at the
// next rescale. The following records of their keys must not overtake them.
func TestOrderOfKeysThatWaitAtASecondRescale(t *testing.T) {
	slow.Test(t)
	r := newRescaleRig(t)
	r.config.OrderDelay = time.Hour
	r.config.IdleTimeout = time.Hour
	r.build(func(events, _ func() *text) *text {
		return events().Repartition("again").InOrder().GroupByKey().Reduce("all", join).Stream()
	})
	r.write(append(round("events", "a", 10, before), ticks(20, before)...)...)
	r.runInput(0)
	r.write(round("events", "b", 100, before)...)
	for i, n := range []int32{after, 2 * after, 4 * after} { // the third one must not forget the first one either
		r.grow(int(n), "events")
		r.write(round("events", fmt.Sprint(i), int64(50+i), n)...)
		r.rescale(n)
		r.runInput(0)
	}
	r.write(ticks(200, 4*after)...)
	r.start()
	r.awaitRows(func(string) string { return "ab012" })
}

// ticks returns the records that move n partitions of "events" to a time.
func ticks(at int64, n int32) (events []event) {
	for p := range n {
		events = append(events, event{Topic: "events", Partition: p, Value: tick, At: at})
	}
	return events
}

// One producer uses the new partitions long before another one does. The records of neither are late.
func TestProducersNoticeAtDifferentTimes(t *testing.T) {
	r := newRescaleRig(t)
	r.build(func(events, _ func() *text) *text {
		return describe(events().GroupByKey().Window(topology.Tumbling(time.Second).Grace(0)).Count("n", topology.OnWindowClose()))
	})
	r.write(round("events", "", 100, before)...)
	r.runInput(0)
	r.grow(after, "events")
	var want []string
	for _, at := range []int64{200, 1200, 2200} {
		r.write(append(round("events", "", at, before), round("events", "", at, after)...)...)
		for _, e := range round("", "", 0, 1) {
			want = append(want, fmt.Sprint(e.Key, " ", at-200, " ", map[bool]int{true: 3, false: 2}[at == 200]))
		}
	}
	r.rescale(after)
	r.write(ticks(5000, after)...)
	r.verify(want)

	r.write(round("events", "", 6000, before)...)
	r.start()
	await.True(t, "the app stops at a producer that still uses the old partitions", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return slices.ContainsFunc(r.problems, func(p string) bool { return strings.Contains(p, "PartitionedBy(topology.OtherHash)") })
	})
}

// The two tables of a foreign-key join are rescaled one after the other. The sink keeps its topic and its positions.
func TestForeignKeyJoinAndSink(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	var target sinktest.Target[string, string]
	r.build(func(events, rows func() *text) *text {
		joined := events().ToTable("orders").JoinForeign("join", rows().ToTable("customers"), func(v string) string { return v }, join)
		joined.ToSink("copy", &target)
		return joined.Stream()
	})
	orders := round("events", "", 1, before)
	for i := range orders {
		orders[i].Value = fmt.Sprint("k", i*7%40)
	}
	r.write(orders...)
	customerOf := func(key string) string {
		return orders[slices.IndexFunc(orders, func(e event) bool { return e.Key == key })].Value
	}
	for i, grown := range []string{"", "rows", "events"} {
		name := fmt.Sprint(" name", i)
		partitions := []int32{before, before, after}[i]
		r.write(round("rows", name, int64(i), partitions)...)
		if grown != "" {
			r.grow(after, grown)
			if report := r.rescale(after); len(report.Warnings) != 2-i {
				t.Errorf("after topic %s has grown, the warnings are %q", grown, report.Warnings)
			}
		}
		_, stop := r.start()
		r.awaitRows(func(key string) string { return customerOf(key) + name })
		await.True(t, "the sink has the same records as the topic", func() bool { return len(target.Records()) == len(r.output()) })
		stop()
	}
}

// Calls that are in flight at shutdown move with their keys, and complete before those keys' later records.
func TestWaitingCallsFollowTheirKeys(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	var answers atomic.Bool
	r.build(func(events, _ func() *text) *text {
		return events().MapValuesAsync("calls", func(ctx context.Context, r *record) (string, error) {
			if !answers.Load() {
				<-ctx.Done()
				return "", ctx.Err()
			}
			return r.Value, nil
		}, topology.CallTimeout(time.Hour)).GroupByKey().Reduce("all", join, topology.AnyOrder()).Stream()
	})
	r.write(append(round("events", "a", 1, before), round("events", "b", 2, before)...)...)
	r.runInput(0)
	r.grow(after, "events")
	r.write(round("events", "c", 3, after)...)
	r.rescale(after)
	answers.Store(true)
	r.start()
	r.awaitRows(func(string) string { return "abc" })
}

// A position in an old partition is included only when the new task of its key has processed the record.
func TestPositionsWaitForNewTasks(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	var fails atomic.Bool
	var table *topology.Table[string, string]
	r.build(func(events, _ func() *text) *text {
		table = events().PeekRecord(func(r *record) error {
			if fails.Load() && client.PartitionOf([]byte(r.Key), after) >= before {
				return errInterrupted
			}
			return nil
		}, topology.OnError(topology.Retry(1000, 50*time.Millisecond))).GroupByKey().Reduce("all", join)
		return table.Stream()
	})
	r.write(round("events", "a", 1, before)...)
	r.runInput(0)
	unread := round("events", "b", 2, before)
	r.write(unread...)
	moved := unread[slices.IndexFunc(unread, func(e event) bool { return client.PartitionOf([]byte(e.Key), after) >= before })]
	parent := client.Partition{Topic: r.prefix + "events", Partition: moved.Partition}
	at := stream.Position{Topic: parent.Topic, Partition: parent.Partition, Offset: r.ends()[parent]}
	r.grow(after, "events")
	r.rescale(after)

	fails.Store(true)
	app, _ := r.start()
	await.True(t, "the old task has read its partition", func() bool { return r.committed()[parent].Offset == at.Offset })
	brief, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := app.Await(brief, at); err == nil {
		t.Error("the position counts as included before the new tasks have processed their records")
	}
	fails.Store(false)
	if value, _, err := app.Table(table).Get(t.Context(), moved.Key, stream.After(at)); value != "ab" || err != nil {
		t.Errorf("got %q, %v", value, err)
	}
	await.True(t, "all tasks have read their own partitions", func() bool {
		for p, o := range r.committed() {
			if metadata := o.Checkpoint; metadata.Input.Split.Inherits(p.Partition) || metadata.Work.CallingSince != 0 {
				return false
			}
		}
		return true
	})
}

// A copy that was interrupted long ago begins again, because the tombstones of copied rows may be gone by now.
func TestOldCopiesAreDeleted(t *testing.T) {
	slow.Extra(t)
	r := newRescaleRig(t)
	r.build(func(events, rows func() *text) *text {
		return events().LeftJoinTable(rows().ToTable("table"), func(_, row string, _ bool) string { return row })
	})
	r.write(round("rows", strings.Repeat("x", 200), 1, before)...)
	r.runInput(0)
	r.grow(after, "events", "rows")
	const inTheCopy = 5
	r.interrupt(inTheCopy)
	producer, err := r.client.NewProducer(t.Context(), client.ProducerConfig{})
	r.must(err)
	defer producer.Close()
	changelog, err := producer.Topic(t.Context(), r.config.AppID+"-table-changelog")
	r.must(err)
	r.must(changelog.Append(after-1, 1, []byte("deleted"), []byte("\x00\x00\x00\x00\x00\x00\x00\x01row"), nil))
	r.must(producer.Flush(t.Context()))

	r.later = 7 * 24 * time.Hour
	r.must(r.rescaleWith(nil))
	r.write(append(round("events", "", 2, after), event{Topic: "events", Partition: after - 1, Key: "deleted", At: 2})...)
	r.verify(append(slices.Repeat([]string{strings.Repeat("x", 200)}, 40), ""))
}
