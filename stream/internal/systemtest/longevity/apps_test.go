package longevity

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// The data of earlier releases was written by these apps. So they may follow changes of the API, but must keep their meaning and their names.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type Order struct {
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

var (
	// orders and payments have the id of an order as their key, and customers have their cities as values.
	orders    = topology.NewTopic("orders", serde.String, serde.JSON[Order](), topology.Partitions(2))
	payments  = topology.NewTopic("payments", serde.String, serde.String, topology.Partitions(2))
	customers = topology.NewTopic("customers", serde.String, serde.String, topology.Partitions(2), topology.Compacted())
	// reports has the results of all operators of the job as text.
	reports = topology.NewTopic("reports", serde.String, serde.String, topology.Partitions(2))
	results = topology.NewTopic("rollup-results", serde.String, serde.JSON[rollup.Sample]())
)

// job has an operator with each kind of store.
func job() *topology.Topology {
	t := topology.New()
	placed := t.From(orders).Distinct("new-orders", time.Minute)
	cities := t.From(customers).ToVersionedTable("cities", time.Minute)
	cents := func(o Order) int64 { return o.Cents }
	report := func(what string, s *topology.Stream[string, int64]) {
		s.MapValues(func(n int64) string { return what + " " + strconv.FormatInt(n, 10) }).To(reports)
	}

	report("paid", placed.Join("paid", t.From(payments), topology.Within(20*time.Second).Grace(0), func(o Order, _ string) int64 { return o.Cents }))
	report("reminded", placed.Delay("reminders", func(r *topology.Record[string, Order]) time.Time { return r.Time.Add(30 * time.Second) }).MapValues(cents))

	byCustomer := placed.SelectKey(func(o Order) string { return o.Customer }).Repartition("by-customer")
	report("spent", byCustomer.GroupByKey().Sum("spent", cents, topology.TTL(2*time.Minute)).Stream())
	report("visit", byCustomer.GroupByKey().Window(topology.Session(15*time.Second).Grace(0)).Count("visits", topology.OnWindowClose()).DropWindow())

	located := byCustomer.JoinTable(cities, func(o Order, city string) Order { return Order{city, o.Cents} })
	report("minute", located.GroupBy("by-city", func(o Order) string { return o.Customer }).
		Window(topology.Tumbling(time.Minute).Grace(0)).Sum("minutes", cents, topology.OnWindowClose()).DropWindow())
	return t
}

// Account is an entity. A deposit with a term also sets a timeout.
type (
	Account struct {
		Balance int64 `json:"balance"`
		Matured int   `json:"matured"`
	}
	Deposit struct {
		Cents int64         `json:"cents"`
		Term  time.Duration `json:"term,omitempty"`
	}
	Mature    struct{}
	Deposited struct {
		Cents int64 `json:"cents"`
	}
	Matured struct{}
)

func newAccounts(remember time.Duration) *eventsource.Entity[Account] {
	return eventsource.New[Account]("accounts", eventsource.Partitions(2), eventsource.Remember(remember)).
		Command(func(_ Account, d *eventsource.Decision, c Deposit) error {
			if c.Term > 0 {
				d.After(c.Term, Mature{})
			}
			return d.Record(Deposited{c.Cents})
		}).
		Timeout(func(_ Account, d *eventsource.Decision, _ Mature) error { return d.Record(Matured{}) }).
		Event(func(a Account, e Deposited) Account { a.Balance += e.Cents; return a }).
		Event(func(a Account, _ Matured) Account { a.Matured++; return a })
}

func service(accounts *eventsource.Entity[Account]) *topology.Topology {
	t := topology.New()
	eventsource.Add(t, accounts)
	return t
}

// writeRules writes the file of the rollup, and returns its path.
func writeRules(t *testing.T, listen, retention, wait string) string {
	path := filepath.Join(t.TempDir(), "rules.yaml")
	must(t, os.WriteFile(path, fmt.Appendf(nil, `
receive: {listen: %q}
samples: {partitions: 2, retention: %s}
wait: %s
rules:
  - {name: job, match: requests_total, by: [job], every: [1m, 2m], outputs: [total, increase]}
  - {name: gauges, match: queue_length, by: [job], every: 1m, outputs: [max, last], quantiles: [0.5]}
`, listen, retention, wait), 0o600))
	return path
}

func newWriter[V any](t *testing.T, config stream.Config, topic topology.Topic[string, V]) *stream.Writer[string, V] {
	w, err := stream.NewWriter(config, topic)
	must(t, err)
	t.Cleanup(w.Close)
	return w
}
