package appsim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The topics of the shop. The keys of orders and payments are
// customers. Their values are a colour and a unique number, such as "red 17".
const (
	orderTopic   = "orders"
	paymentTopic = "payments"
	shippedTopic = "shipped"
	paidTopic    = "paid"
	countTopic   = "counts"
	letterTopic  = "invalid-orders"
)

const (
	// payWithin is the join window: the maximum event-time difference between an order and a payment.
	payWithin = time.Second
	// countWindow is the size of the windows in which orders are counted.
	countWindow = 5 * time.Second
	// grace is longer than any run, so that no record is late, in whatever order the tasks run.
	grace = 24 * time.Hour
)

// countKeys is the serde of the keys of countTopic.
var countKeys = serde.Windowed(serde.String, countWindow)

// shop is the program that tests commits and error policies. Its functions fail, and its input continues until the
// cluster heals.
type shop struct {
	*streamApp

	// These vary with the seed, so that no single kind of failure dominates every run.
	failures int  // errors per 1,000 calls
	panics   int  // panics per 1,000 calls
	stalls   int  // stalls per 1,000 calls, each lasting about one transaction timeout
	refusals bool // the cluster refuses some records of paidTopic
}

// topology returns:
//
//	orders -> validate -> price -+-> ship (asynchronous) ----------------------------------> shipped
//	             |               +-> join with payments -----------------------------------> paid
//	             v               +-> repartition by colour -> count by window -> report ---> counts
//	       invalid-orders
//
// validate always fails for the same orders. price, ship and report fail at random, and their
// policies try again without a limit. So the results do not depend on these failures.
func (a *shop) topology() *topology.Topology {
	c := a.c
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	retry := topology.OnError(topology.Retry(topology.Unlimited, 10*time.Millisecond))
	t := topology.New()
	valid := t.From(text(orderTopic)).MapValuesRecord(validate, topology.Named("validate"),
		topology.OnError(topology.Retry(2, 10*time.Millisecond).Then(topology.DeadLetter(letterTopic))))
	priced := valid.MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
		return r.Value, a.callService()
	}, topology.Named("price"), retry)

	shipped := priced.MapValuesAsync("ship", func(ctx context.Context, r *topology.Record[string, string]) (string, error) {
		c.s.Sleep(c.s.Between(0, 50*time.Millisecond))
		return r.Value, errors.Join(a.callService(), ctx.Err())
	}, topology.Concurrency(4), topology.CallTimeout(2*time.Second), retry)
	shipped.To(text(shippedTopic))

	paid := priced.Join("pay", t.From(text(paymentTopic)), topology.Within(payWithin).Grace(grace),
		func(order, payment string) string { return order + " by " + payment })
	paid.To(text(paidTopic), topology.Named("receipt"), topology.OnError(topology.Skip()))

	byColour := priced.GroupBy("by-colour", colourOf)
	counted := byColour.Window(topology.Tumbling(countWindow).Grace(grace)).Count("colours")
	reported := counted.Stream().MapValuesRecord(func(r *topology.Record[topology.WindowedKey[string], int64]) (int64, error) {
		return r.Value, a.callService()
	}, topology.Named("report"))
	reported.To(topology.NewTopic(countTopic, countKeys, serde.Int64))
	return t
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

// refused selects the join results that the cluster will reject. The app skips them.
func (a *shop) refused(topic, pair string) bool {
	return a.refusals && topic == paidTopic && strings.HasSuffix(pair, "7") && strings.HasPrefix(pair, "red")
}

func validate(r *topology.Record[string, string]) (string, error) {
	if invalid(r.Value) {
		return "", errors.New("the order is invalid")
	}
	return r.Value, nil
}

// callService simulates an unreliable call from a user function. Until the cluster heals, it may stall, fail or panic.
func (a *shop) callService() error {
	c := a.c
	s := a.c.s
	switch {
	case c.Healed():
	case s.Chance(a.failures):
		c.stats.FunctionsFailed++
		return errors.New("the service is unavailable")
	case s.Chance(a.panics):
		c.stats.FunctionsPanicked++
		panic("the client of the service has a bug")
	case s.Chance(a.stalls):
		c.stats.FunctionsStalled++
		s.Sleep(s.Between(brokersim.TransactionTimeout/2, 3*brokersim.TransactionTimeout/2))
	case s.Chance(20):
		s.Sleep(s.Between(0, 200*time.Millisecond))
	}
	return nil
}

func (a *shop) start() {
	c := a.c
	s := a.c.s
	sometimes := func(most int) int { return min(1, s.Random.IntN(3)) * (1 + s.Random.IntN(most)) }
	a.failures = sometimes(40)
	a.panics = sometimes(10)
	a.stalls = sometimes(4)
	a.refusals = s.Chance(250)
	if c.firstShop == nil {
		c.firstShop = a
	}
	a.refusals = c.firstShop.refusals // a restored cluster has results from before it was lost
	a.startHosts(3)
	c.Go((&customer{inputProducer: c.newInputProducer()}).run)
}

func (a *shop) mayDrop(operator string, reason plan.DropReason, err error) bool {
	return operator == "validate" || (operator == "pay" && reason == plan.DropUnmatched) || errors.Is(err, record.ErrRejected)
}

// The results of the shop do not depend on order, and its customer writes partitions independently.
func (a *shop) needsOrder() bool { return false }

func (a *shop) lacks() string { return "" }

func (a *shop) checkOutput() {
	var orders, invalidOrders []record.Record
	for _, r := range a.committed(orderTopic) {
		if invalid(string(r.Value)) {
			invalidOrders = append(invalidOrders, r)
		} else {
			orders = append(orders, r)
		}
	}
	letters := a.committed(letterTopic)
	for _, list := range [][]record.Record{letters, invalidOrders} {
		for i := range list {
			list[i].Timestamp = 0 // a dead letter has the time of its failure
		}
	}
	a.compare(letterTopic, byKey(letters), byKey(invalidOrders))
	a.compare(shippedTopic, byKey(a.committed(shippedTopic)), byKey(orders))
	a.checkJoin(orders, a.committed(paymentTopic))
	a.checkCounts(orders)
}

// checkJoin checks that each pair of an order and a payment is joined once. The order of the pairs
// depends on timing.
func (a *shop) checkJoin(orders, payments []record.Record) {
	got, want := byKey(a.committed(paidTopic)), results{}
	for _, o := range orders {
		for _, p := range payments {
			if distance := o.Timestamp - p.Timestamp; string(o.Key) == string(p.Key) && max(distance, -distance) <= payWithin.Milliseconds() {
				if pair := fmt.Sprintf("%s by %s", o.Value, p.Value); !a.refused(paidTopic, pair) {
					want.add(o.Key, pair, max(o.Timestamp, p.Timestamp))
				}
			}
		}
	}
	for _, pairs := range []results{got, want} {
		for _, values := range pairs {
			slices.Sort(values)
		}
	}
	a.compare(paidTopic, got, want)
}

// checkCounts checks that the count of each colour and window only grows, and ends at the number of
// its orders. The counts in between depend on timing.
func (a *shop) checkCounts(orders []record.Record) {
	name := func(colour string, start int64) string { return fmt.Sprintf("%s from %d", colour, start) }
	counted, truth := map[string]int64{}, map[string]int64{}
	for _, o := range orders {
		colour, _, _ := strings.Cut(string(o.Value), " ")
		truth[name(colour, o.Timestamp-o.Timestamp%countWindow.Milliseconds())]++
	}
	for _, r := range a.committed(countTopic) {
		window, keyErr := countKeys.Decode(r.Key)
		count, err := serde.Int64.Decode(r.Value)
		key := name(window.Key, window.Start)
		if keyErr != nil || err != nil || count <= counted[key] {
			a.c.Fail("I7: %s has %d for %q at offset %d, after %d (%v, %v)", countTopic, count, key, r.Offset, counted[key], keyErr, err)
			return
		}
		counted[key] = count
	}
	asResults := func(counts map[string]int64) results {
		out := results{}
		for key, count := range counts {
			out[key] = []string{fmt.Sprint(count)}
		}
		return out
	}
	a.compare(countTopic, asResults(counted), asResults(truth))
}

// customer writes each order and payment once: it repeats a batch until it is acknowledged.
type customer struct {
	*inputProducer
	written int
}

func (x *customer) run() {
	c := x.c
	s := x.c.s
	x.begin()
	for ; ; s.Sleep(s.Between(20*time.Millisecond, 600*time.Millisecond)) {
		if c.Healed() {
			continue
		}
		key := fmt.Appendf(nil, "customer %d", s.Random.IntN(6))
		tp := brokersim.TopicPartition{Topic: orderTopic, Partition: kafka.PartitionOf(key, brokersim.AppPartitions)}
		if s.Chance(250) {
			tp.Topic = paymentTopic
		}
		var records []record.Record
		for range 1 + s.Random.IntN(4) {
			x.written++
			colour := []string{"red", "green", "blue", "black", "white"}[s.Random.IntN(5)]
			at := s.Time().Add(-s.Between(0, 3*time.Second)) // makes timestamps arrive out of order
			records = append(records, record.Record{Timestamp: at.UnixMilli(), Key: key, Value: fmt.Appendf(nil, "%s %d", colour, x.written)})
		}
		x.produce(tp, records...)
	}
}
