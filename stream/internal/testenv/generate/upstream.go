package generate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// UpstreamCase is a chain of apps, of which all but the last are stopped now and then. No app has a time option.
//
// Prices pass through one or two apps with random steps. The last app joins them with orders, or counts both in final windows. Each
// record is stamped with the simulated time at which it is written, so the results must be those of one thread that takes the records
// in the order of writing.
type UpstreamCase struct {
	Seed uint64
	// Writers has the steps of each upstream app.
	Writers    [][]upstreamStep
	Partitions int32
	// CountsWindows selects the windows instead of the join.
	CountsWindows bool
}

type upstreamStep string

const (
	upstreamRepartition upstreamStep = "repartition"
	upstreamCall        upstreamStep = "call"
	upstreamTable       upstreamStep = "table"
)

const upstreamWindow = 20 * time.Second

// WithUpstream returns the case of a seed.
func WithUpstream(seed uint64) UpstreamCase {
	random := rand.New(rand.NewPCG(seed, 0x0b57))
	c := UpstreamCase{Seed: seed, Writers: make([][]upstreamStep, 1+random.IntN(2)), Partitions: 1 + random.Int32N(3), CountsWindows: seed%3 == 2}
	for i := range c.Writers {
		for range random.IntN(3) {
			c.Writers[i] = append(c.Writers[i], []upstreamStep{upstreamRepartition, upstreamCall, upstreamTable}[random.IntN(3)])
		}
	}
	return c
}

// pricesAfter returns the topic that has the prices after n apps.
func pricesAfter(n int) string { return fmt.Sprint("prices-", n) }

func textTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func (c UpstreamCase) plans() (plans []*plan.Physical, err error) {
	var apps []*topology.Topology
	for i, steps := range c.Writers {
		top := topology.New()
		prices := top.From(textTopic(pricesAfter(i)))
		for j, step := range steps {
			name := fmt.Sprint("step-", j)
			switch step {
			case upstreamRepartition:
				prices = prices.SelectKey(func(value string) string { return strings.Fields(value)[0] }).Repartition(name)
			case upstreamCall:
				prices = prices.MapValuesAsync(name, func(_ context.Context, r *record) (string, error) { return r.Value, nil })
			case upstreamTable:
				prices = prices.ToTable(name).Stream()
			}
		}
		prices.To(textTopic(pricesAfter(i + 1)))
		apps = append(apps, top)
	}
	for _, top := range append(apps, c.reader()) {
		built, err := top.Build()
		if err != nil {
			return nil, err
		}
		plans = append(plans, plan.Open(built))
	}
	return plans, nil
}

func (c UpstreamCase) reader() *topology.Topology {
	top := topology.New()
	prices, orders := top.From(textTopic(pricesAfter(len(c.Writers)))), top.From(textTopic("orders"))
	if !c.CountsWindows {
		orders.JoinTable(prices.ToTable("price"), func(order, price string) string { return order + " costs " + price }).To(textTopic("out"))
		return top
	}
	counts := orders.Merge(prices).GroupByKey().Window(topology.Tumbling(upstreamWindow)).Count("n", topology.OnWindowClose())
	counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, fmt.Sprint(k.Key, " ", k.Start, " ", n)
	}).To(textTopic("out"))
	return top
}

// upstreamRun writes a case's input, and computes the results that it must have.
type upstreamRun struct {
	UpstreamCase
	*schedule.World
	random *rand.Rand
	// price has each item's latest price, and counts has the number of records by item and window.
	price  map[string]string
	counts map[string]int
	joined []string
}

var upstreamItems = []string{"tea", "rum", "ale", "gin"}

// Check runs the case, and returns an error if a result is wrong or missing.
func (c UpstreamCase) Check() error {
	plans, err := c.plans()
	if err != nil {
		return err
	}
	partitions := map[string]int32{"orders": c.Partitions}
	for n := range plans {
		partitions[pricesAfter(n)] = c.Partitions
	}
	w, err := schedule.NewWorld(plans[0], partitions, c.Seed, schedule.Options{Chain: plans[1:]})
	if err != nil {
		return err
	}
	defer w.Close()
	r := &upstreamRun{UpstreamCase: c, World: w, random: rand.New(rand.NewPCG(c.Seed, 0x5709)), price: map[string]string{}, counts: map[string]int{}}
	w.Start()
	for _, item := range upstreamItems {
		r.write(pricesAfter(0), item)
	}
	for range 3 {
		r.trade(0)
		if r.random.IntN(2) == 0 { // the partitions are already idle when the app stops
			w.Settle(time.Minute)
		}
		app := r.random.IntN(len(c.Writers))
		w.Stop(app)
		r.trade(time.Duration(1+r.random.IntN(15)) * time.Second)
		w.Resume(app)
	}
	r.trade(0)
	return r.finish()
}

// trade writes some prices and orders, with pauses of up to a given length.
func (r *upstreamRun) trade(longestPause time.Duration) {
	for range 12 {
		r.write([]string{"orders", "orders", pricesAfter(0)}[r.random.IntN(3)], upstreamItems[r.random.IntN(len(upstreamItems))])
		for range r.random.IntN(4) {
			r.Round()
		}
		if longestPause > 0 {
			r.Settle(time.Duration(r.random.Int64N(int64(longestPause))).Truncate(time.Millisecond))
		}
	}
}

func (r *upstreamRun) write(topic, item string) {
	r.Suspend(time.Millisecond)
	now := r.Now().UnixMilli()
	value := fmt.Sprint(item, " ", now)
	r.Write(topic, client.PartitionOf([]byte(item), r.Partitions), plan.Record{Key: []byte(item), Value: []byte(value), Timestamp: now})
	r.counts[fmt.Sprint(item, " ", now-now%upstreamWindow.Milliseconds())]++
	if topic == "orders" {
		r.joined = append(r.joined, value+" costs "+r.price[item])
	} else {
		r.price[item] = value
	}
}

// finish lets the apps come to rest, and compares their results.
func (r *upstreamRun) finish() error {
	want := r.joined
	if r.CountsWindows {
		want = nil
		for window, n := range r.counts {
			want = append(want, fmt.Sprint(window, " ", n))
		}
		r.Settle(2 * time.Minute)
		r.write("orders", upstreamItems[0]) // closes all earlier windows, and stays in an open one
	}
	r.Finish()
	if r.Err() != nil {
		return r.Err()
	}
	var got []string
	for _, result := range slices.Concat(r.Topics["out"]...) {
		got = append(got, string(result.Value))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("the results are\n%q, want\n%q; dropped: %v", got, want, r.Dropped)
	}
	return nil
}
