package stream_test

import (
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The customers' leader goes silent, and a producer holds a customer while the customer's order arrives. Neither the process
// that has seen the failure nor its successor may process the order. The wait ends early when the broker returns.
func TestLookupWaitsForTheProducersOfASilentLeader(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	nodes := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	c := clusterAt(t, nodes.Addrs()[0])
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(c.topic(name, 1), serde.String, serde.String)
	}
	customers := text("customers")
	orders := text("orders")
	out := text("out")
	top := topology.New()
	top.From(orders).LeftJoinTable(top.From(customers).ToTable("cities"), func(_, city string, _ bool) string { return city }).To(out)

	leader := must(c.client.Topics(t.Context(), customers.Name))(t)[customers.Name].Partitions[0].Leader
	var failing *brokertest.Broker
	for _, b := range must(c.client.Brokers(t.Context()))(t) {
		if b.ID == leader {
			failing = nodes.Node(slices.Index(nodes.Addrs(), b.Address))
		} else {
			c = clusterAt(t, b.Address)
		}
	}
	silentAddress := failing.Addr()
	var isSilent atomic.Bool
	start := func() *running {
		return c.start(build(t, top), func(cfg *stream.Config) {
			cfg.FailoverTimeout = time.Hour
			cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
				if address != silentAddress || !isSilent.Load() {
					return new(net.Dialer).DialContext(ctx, network, address)
				}
				near, far := net.Pipe()
				go io.Copy(io.Discard, far)
				return near, nil
			}
		})
	}
	awaitWait := func(app *running) {
		await.True(t, "health shows what the order waits for", func() bool {
			h := app.Health()
			isWait := func(p report.Problem) bool { return p.Kind == "awaited-producers" && p.Subject == customers.Name }
			return slices.ContainsFunc(h.Problems, isWait) && len(h.Tasks) == 1 && h.Tasks[0].WaitsFor == customers.Name
		})
	}
	app := start()
	results := c.reader(out.Name)
	c.produce(orders.Name, plan.Record{Key: []byte("ann"), Value: []byte("pen"), Timestamp: 1})
	results.until("the first order", func(plan.Record) bool { return true })

	isSilent.Store(true)
	failing.Kill()
	c.produce(orders.Name, plan.Record{Key: []byte("bob"), Value: []byte("ink"), Timestamp: 3})
	awaitWait(app)
	app.stopped()
	app = start()
	awaitWait(app)

	c.produce(customers.Name, plan.Record{Key: []byte("bob"), Value: []byte("Rome"), Timestamp: 2})
	isSilent.Store(false)
	failing.Restart()
	results.until("the second order", func(r plan.Record) bool {
		if string(r.Value) != "Rome" {
			t.Errorf("the order goes to %q", r.Value)
		}
		return true
	})
}
