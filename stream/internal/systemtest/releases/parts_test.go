package releases

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This file is also compiled with the apps in testdata, so it uses only the API that all releases share.

// recordedApp names the app that this process runs for a recording. It is empty in a test.
var recordedApp = os.Getenv("LEAT_CHILD_RECORDED")

const (
	// forever keeps data from expiring, however late it is opened.
	forever = 50 * 365 * 24 * time.Hour
	// pending is a wait on the wall clock that outlasts an app's recording.
	pending = time.Minute
)

// origin is the time of the first input. Three minutes later, a day, a week and a month end.
var origin = time.Date(2026, 1, 31, 23, 57, 0, 0, time.UTC)

// A Stage is a part of the input.
type Stage string

const (
	processed Stage = "processed" // the release has processed it
	unread    Stage = "unread"    // the release's broker has stored it
	later     Stage = "later"     // it arrives after the upgrade
)

type Order struct {
	Customer string
	Cents    int64
	Stage    Stage
}

type Click struct {
	Page string
	// Late marks a click whose short windows closed long before the upgrade.
	Late bool
}

type Total struct{ Count, Cents int64 }

var (
	// orders and payments are keyed by order. A payment's value is its reference.
	orders   = topology.NewTopic("orders", serde.String, serde.JSON[Order]())
	payments = topology.NewTopic("payments", serde.String, serde.String)
	// customers and clicks are keyed by customer. A customer's value is a city.
	customers = topology.NewTopic("customers", serde.String, serde.String)
	clicks    = topology.NewTopic("clicks", serde.String, serde.JSON[Click]())
	// pages holds the title of each page.
	pages = topology.NewTopic("pages", serde.String, serde.String)
)

func outputTopic(name string) string { return "out." + name }

func out[V any](name string) topology.Topic[string, V] {
	return topology.NewTopic(outputTopic(name), serde.String, serde.JSON[V]())
}

func customerOf(o Order) string                    { return o.Customer }
func centsOf(o Order) int64                        { return o.Cents }
func byCustomer(_ string, o Order) (string, Order) { return o.Customer, o }
func pageOf(c Click) string                        { return c.Page }
func isOnTime(c Click) bool                        { return !c.Late }
func add(t Total, o Order) Total                   { return Total{t.Count + 1, t.Cents + o.Cents} }
func subtract(t Total, o Order) Total              { return Total{t.Count - 1, t.Cents - o.Cents} }
func addClick(t Total, _ Click) Total              { return Total{t.Count + 1, t.Cents} }
func merge(a, b Total) Total                       { return Total{a.Count + b.Count, a.Cents + b.Cents} }

func larger(a, b Order) Order {
	if b.Cents > a.Cents {
		return b
	}
	return a
}

func pair(o Order, with string) string                      { return fmt.Sprint(o.Cents, "+", with) }
func leftPair(o Order, with string, _ bool) string          { return pair(o, with) }
func outerPair(o Order, _ bool, with string, _ bool) string { return pair(o, with) }
func visit(c Click, with string) string                     { return c.Page + "+" + with }
func leftVisit(c Click, with string, _ bool) string         { return visit(c, with) }

// windowName formats a key with its window's start, in milliseconds since the origin.
func windowName(key string, start int64) string {
	return fmt.Sprint(key, "@", start-origin.UnixMilli())
}

func nameWindow[V any](w topology.WindowedKey[string], v V) (string, V) {
	return windowName(w.Key, w.Start), v
}

// halted is what a recorded app prints when halt stops it.
const halted = "halted for the recording"

// halt makes a recorded app fail at the first unread order. Downstream of a repartition topic, this leaves committed
// records in that topic.
func halt(o Order) Order {
	if recordedApp != "" && o.Stage == unread {
		println(halted)
		panic(halted)
	}
	return o
}

func haltAndAdd(t Total, o Order) Total       { return add(t, halt(o)) }
func haltAndPair(o Order, with string) string { return pair(halt(o), with) }

// hang blocks a recorded app's call until the app stops.
func hang(ctx context.Context) error {
	if recordedApp == "" {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

// score leaves the calls for the orders of the last 20 processed seconds pending.
func score(ctx context.Context, r *topology.Record[string, Order]) (int64, error) {
	if r.Value.Cents > 80 {
		return r.Value.Cents, hang(ctx)
	}
	return r.Value.Cents, nil
}

// soon returns a deadline on the wall clock that a recorded app doesn't reach, and that a test needn't wait for.
func soon() time.Time {
	if recordedApp == "" {
		return time.Now()
	}
	return time.Now().Add(pending)
}

// numbering returns a processor that numbers each customer's clicks.
func numbering(store string) topology.ValuesProcessor[string, Click, int64] {
	numbers := topology.NewKeyValueStore(store, serde.String, serde.Int64)
	return topology.ValuesProcessor[string, Click, int64]{
		Stores: []topology.ProcessorStore{numbers},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, Click], forward func(int64) error) error {
			n, _, err := numbers.Get(c, r.Key)
			if err != nil {
				return err
			}
			if err := numbers.Put(c, r.Key, n+1); err != nil {
				return err
			}
			return forward(n + 1)
		},
	}
}

// lookingBack returns a processor that emits the page on which a customer was 21 seconds before each click.
func lookingBack(timeOf func(*topology.Record[string, Click]) time.Time) topology.ValuesProcessor[string, Click, string] {
	trail := topology.NewVersionedStore("trail", serde.String, serde.String, time.Hour)
	return topology.ValuesProcessor[string, Click, string]{
		Stores: []topology.ProcessorStore{trail},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, Click], forward func(string) error) error {
			before, _, err := trail.GetAsOf(c, r.Key, timeOf(r).Add(-21*time.Second))
			if err != nil {
				return err
			}
			if _, err := trail.Put(c, r.Key, r.Value.Page, timeOf(r)); err != nil {
				return err
			}
			return forward(visit(r.Value, before.Value))
		},
	}
}
