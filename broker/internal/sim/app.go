package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The app that runs on half of the clusters, and its topics. The keys of orders and payments are
// customers. Their values are a colour and a unique number, such as "red 17".
const (
	appName       = "shop"
	orderTopic    = "orders"
	paymentTopic  = "payments"
	shippedTopic  = "shipped"
	paidTopic     = "paid"
	countTopic    = "counts"
	letterTopic   = "invalid-orders"
	appPartitions = 2 // of each topic
)

const (
	// payWithin is the greatest distance in event time between an order and a payment that are joined.
	payWithin = time.Second
	// countWindow is the size of the windows in which orders are counted.
	countWindow = 5 * time.Second
	// grace is longer than any run, so that no record is late, in whatever order the tasks run.
	grace = 24 * time.Hour
)

// countKeys is the serde of the keys of countTopic.
var countKeys = serde.Windowed(serde.String, countWindow)

// streamApp is an app with the settings that all of its processes share.
type streamApp struct {
	*watchedGroup
	c      *Cluster
	plan   *plan.Physical
	layout *assign.Layout
	hosts  []*appHost

	// The seed chooses these, so that some runs are not dominated by the recovery from one kind of
	// trouble.
	commitInterval time.Duration
	goal           assign.Goal
	failures       int  // of 1,000 calls of a function that return an error
	panics         int  // of 1,000 calls that panic
	stalls         int  // of 1,000 calls that take about as long as a transaction may
	refusals       bool // the cluster refuses some records of paidTopic
}

// newStreamApp returns an app without processes. Its topology is:
//
//	orders -> validate -> price -+-> ship (asynchronous) ----------------------------------> shipped
//	             |               +-> join with payments -----------------------------------> paid
//	             v               +-> repartition by colour -> count by window -> report ---> counts
//	       invalid-orders
//
// validate always fails for the same orders. price, ship and report fail at random, and their
// policies try again without a limit. So the results do not depend on these failures.
func newStreamApp(c *Cluster) (*streamApp, error) {
	a := &streamApp{c: c}
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	retry := topology.OnError(topology.Retry(topology.Unlimited, 10*time.Millisecond))
	t := topology.New()
	valid := topology.MapValuesRecord(topology.From(t, text(orderTopic)), validate, topology.Named("validate"),
		topology.OnError(topology.Retry(2, 10*time.Millisecond).Then(topology.DeadLetter(letterTopic))))
	priced := topology.MapValuesRecord(valid, func(r *topology.Record[string, string]) (string, error) {
		return r.Value, a.callService()
	}, topology.Named("price"), retry)

	shipped := topology.MapValuesAsync("ship", priced, func(ctx context.Context, r *topology.Record[string, string]) (string, error) {
		c.s.sleep(c.s.between(0, 50*time.Millisecond))
		return r.Value, errors.Join(a.callService(), ctx.Err())
	}, topology.Concurrency(4), topology.CallTimeout(2*time.Second), retry)
	topology.To(shipped, text(shippedTopic))

	paid := topology.JoinStreams("pay", priced, topology.From(t, text(paymentTopic)), topology.Within(payWithin).Grace(grace),
		func(order, payment string) string { return order + " by " + payment })
	topology.To(paid, text(paidTopic), topology.Named("receipt"), topology.OnError(topology.Skip()))

	byColour := topology.GroupBy("by-colour", priced, serde.String, colourOf)
	counted := topology.Count("colours", byColour.Window(topology.Tumbling(countWindow).Grace(grace)))
	reported := topology.MapValuesRecord(counted.Stream(), func(r *topology.Record[topology.WindowedKey[string], int64]) (int64, error) {
		return r.Value, a.callService()
	}, topology.Named("report"))
	topology.To(reported, topology.NewTopic(countTopic, countKeys, serde.Int64))

	compiled, err := t.Build()
	if err != nil {
		return nil, err
	}
	a.plan = plan.Open(compiled)
	existing := map[string]int32{}
	for _, name := range []string{orderTopic, paymentTopic, shippedTopic, paidTopic, countTopic, letterTopic} {
		existing[name] = appPartitions
	}
	a.layout, err = assign.NewLayout(a.plan, appName, existing)
	return a, err
}

func colourOf(order string) string {
	colour, _, _ := strings.Cut(order, " ")
	return colour
}

// invalid reports whether an order belongs in the dead-letter topic.
func invalid(order string) bool {
	_, number, _ := strings.Cut(order, " ")
	n, _ := strconv.Atoi(number)
	return n%50 == 0
}

// refused reports whether the cluster refuses a result of the join, for a reason that the producer
// cannot know. The app skips it.
func (a *streamApp) refused(pair string) bool {
	return a.refusals && strings.HasSuffix(pair, "7") && strings.HasPrefix(pair, "red")
}

func validate(r *topology.Record[string, string]) (string, error) {
	if invalid(r.Value) {
		return "", errors.New("the order is invalid")
	}
	return r.Value, nil
}

// callService is what user functions do: it can take long, fail and panic, until the cluster heals.
func (a *streamApp) callService() error {
	c, s := a.c, a.c.s
	switch {
	case c.healed:
	case s.chance(a.failures):
		c.stats.FunctionsFailed++
		return errors.New("the service is unavailable")
	case s.chance(a.panics):
		c.stats.FunctionsPanicked++
		panic("the client of the service has a bug")
	case s.chance(a.stalls):
		c.stats.FunctionsStalled++
		s.sleep(s.between(transactionTimeout/2, 3*transactionTimeout/2))
	case s.chance(20):
		s.sleep(s.between(0, 200*time.Millisecond))
	}
	return nil
}

// sources returns the topics that the app reads.
func (a *streamApp) sources() (names []string) {
	for _, id := range a.layout.Tasks {
		names = append(names, a.layout.Reads(a.plan, appName, id)...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// written returns the topics that the app writes, in transactions.
func (a *streamApp) written() []string {
	_, written, changelogs := a.plan.Topics(appName)
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(written, changelogs))))
}

// appTopics creates the app, if this cluster has one, and returns its topics.
func (c *Cluster) appTopics() []string {
	if c.cfg.Seed%2 == 0 && !c.cfg.OnlyApp {
		return nil
	}
	app, err := newStreamApp(c)
	if err != nil {
		c.fail("I7: %v", err)
		return nil
	}
	c.app = app
	return append([]string{orderTopic, paymentTopic}, app.written()...)
}

func (c *Cluster) startApp() {
	a, s := c.app, c.s
	if a == nil {
		return
	}
	sometimes := func(most int) int { return min(1, s.random.IntN(3)) * (1 + s.random.IntN(most)) }
	a.failures, a.panics, a.stalls = sometimes(40), sometimes(10), sometimes(4)
	a.refusals = s.chance(250)
	a.commitInterval = s.between(300*time.Millisecond, 1500*time.Millisecond)
	a.goal = assign.Goal{Tasks: a.layout.Tasks, Standbys: s.random.IntN(2), WarmUps: 2, AcceptableLag: 20 << s.random.IntN(8)}
	a.watchedGroup = c.watchGroup(appName, 0, a.sources()...)
	a.classic = true
	for n := range 3 {
		h := &appHost{app: a, client: c.newClient(), name: fmt.Sprintf("%s-%d", appName, n), static: s.chance(500), spare: n == 2}
		a.hosts = append(a.hosts, h)
		c.outside.Go(h.live)
	}
	if s.chance(500) {
		x := c.newClient()
		c.outside.Go(func() { a.abandonTransactions(x) })
	}
	c.outside.Go((&customer{client: c.newClient()}).run)
}

// customer writes each order and payment once: it repeats a batch until it is acknowledged.
type customer struct {
	client  *client
	written int
}

func (x *customer) run() {
	c, s := x.client.c, x.client.c.s
	p := &producer{client: x.client, sequences: map[topicPartition]int32{}}
	p.begin()
	for ; ; s.sleep(s.between(20*time.Millisecond, 600*time.Millisecond)) {
		if c.healed {
			continue
		}
		key := fmt.Appendf(nil, "customer %d", s.random.IntN(6))
		tp := topicPartition{orderTopic, kafka.PartitionOf(key, appPartitions)}
		if s.chance(250) {
			tp.topic = paymentTopic
		}
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(p.id, 0, p.sequences[tp])
		for range 1 + s.random.IntN(4) {
			x.written++
			colour := []string{"red", "green", "blue", "black", "white"}[s.random.IntN(5)]
			at := s.time().Add(-s.between(0, 3*time.Second)) // so records are out of order
			b.Append(at.UnixMilli(), key, fmt.Appendf(nil, "%s %d", colour, x.written), nil)
		}
		p.sequences[tp] += int32(b.Count())
		for left := []*outgoing{{topicPartition: tp, batch: b.Build(nil)}}; len(left) > 0; s.sleep(s.between(time.Millisecond, 50*time.Millisecond)) {
			left, _ = x.client.deliver(nil, left)
		}
	}
}
