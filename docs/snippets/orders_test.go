package snippets

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	cities  = topology.NewTopic("cities", serde.String, serde.String, topology.Compacted())
	parcels = topology.NewTopic("parcels", serde.String, serde.String)
	unknown = topology.NewTopic("unknown", serde.String, serde.JSON[Order]())
)

func address(o Order, city string) string { return fmt.Sprint(o.Cents, " to ", city) }

func deliver(waits bool) *topology.Topology {
	t := topology.New()

	cityOf := t.From(cities).ToTable("city-of-customer")
	byCustomer := t.From(orders).
		SelectKey(func(o Order) string { return o.Customer }).
		Repartition("by-customer")

	if !waits {
		byCustomer.JoinTable(cityOf, address).To(parcels)

		return t
	}

	joined, unmatched := byCustomer.JoinTableWithin("waiting-orders", cityOf, time.Minute, address)
	joined.To(parcels)
	unmatched.To(unknown)

	return t
}

func TestJoinTable(t *testing.T) {
	for waits, want := range map[bool][]string{false: {"ann 3 to Oslo"}, true: {"ann 1 to Oslo", "ann 3 to Oslo"}} {
		d := streamtest.New(t, deliver(waits))
		d.Input(orders).Send("o-1", Order{"ann", 1}, noon)
		d.Input(cities).Send("ann", "Oslo", noon.Add(5*time.Second))
		d.Input(orders).Send("o-3", Order{"ann", 3}, noon.Add(10*time.Second))
		expect(t, d, parcels, want...)
	}
}

func matchPayments() *topology.Topology {
	t := topology.New()

	within := topology.Within(time.Hour).Grace(time.Minute)
	t.From(orders).
		Join("paid-orders", t.From(payments), within, func(o Order, card string) string {
			return o.Customer + " paid with " + card
		}).
		To(notes)

	return t
}

func TestJoinStreams(t *testing.T) {
	d := streamtest.New(t, matchPayments())
	d.Input(orders).Send("o-1", Order{"ann", 1}, noon)
	d.Input(orders).Send("o-2", Order{"ben", 1}, noon)
	d.Input(payments).Send("o-1", "visa", minute(30))
	d.Input(payments).Send("o-2", "visa", minute(90))
	expect(t, d, notes, "o-1 ann paid with visa")
}

var (
	checked = topology.NewTopic("checked", serde.String, serde.JSON[Order]())
	scores  = topology.NewTopic("scores", serde.String, serde.Int64)
)

func check(r *topology.Record[string, Order]) (Order, error) {
	if r.Value.Cents <= 0 {
		return Order{}, fmt.Errorf("invalid amount %d", r.Value.Cents)
	}
	return r.Value, nil
}

func checkOrders() *topology.Topology {
	t := topology.New()

	putAside := topology.OnError(topology.DeadLetter("bad-orders"))
	t.From(orders).MapValuesRecord(check, topology.Named("check"), putAside).To(checked)

	return t
}

func TestDeadLetter(t *testing.T) {
	d := streamtest.New(t, checkOrders())
	d.Input(orders).Send("o-1", Order{"ann", -5}, noon)
	d.Input(orders).Send("o-2", Order{"ben", 5}, noon)
	expect(t, d, checked, "o-2 {ben 5}")
	expect(t, d, topology.NewTopic("bad-orders", serde.String, serde.JSON[Order]()), "o-1 {ann -5}")
}

func scoreOrders(askService func(context.Context, Order) (int64, error)) *topology.Topology {
	t := topology.New()

	score := func(ctx context.Context, r *topology.Record[string, Order]) (int64, error) {
		return askService(ctx, r.Value)
	}
	retry := topology.Retry(5, time.Second).Then(topology.DeadLetter("unscored"))
	t.From(orders).
		MapValuesAsync("scoring", score, topology.Concurrency(64), topology.OnError(retry)).
		To(scores)

	return t
}

func TestCallIsRetried(t *testing.T) {
	down := true
	d := streamtest.New(t, scoreOrders(func(context.Context, Order) (int64, error) {
		if down {
			return 0, errors.New("the service is down")
		}
		return 7, nil
	}))
	d.Input(orders).Send("o-1", Order{"ann", 5}, noon)
	expect(t, d, scores)
	down = false
	d.Advance(2 * time.Second)
	expect(t, d, scores, "o-1 7")
}
