package stream_test

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	crowdProcesses  = flag.Int("processes", 0, "Run TestTrafficOfManyProcesses with this many processes.")
	crowdPartitions = flag.Int("partitions", 256, "Give the input of TestTrafficOfManyProcesses this many partitions.")
)

// traffic counts requests, and the bytes in both directions, by request key.
type traffic struct {
	requests, bytes [kmsg.MaxKey + 1]atomic.Int64
}

func (tr *traffic) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &trafficConn{Conn: conn, traffic: tr}, nil
}

// take describes the traffic since its last call, divided by a number, and resets the counts.
func (tr *traffic) take(divisor float64) string {
	var lines strings.Builder
	var allRequests, allKB float64
	for key := range tr.requests {
		requests := float64(tr.requests[key].Swap(0)) / divisor
		kB := float64(tr.bytes[key].Swap(0)) / 1000 / divisor
		allRequests += requests
		allKB += kB
		if kB >= 0.05 {
			fmt.Fprintf(&lines, "\n%20s %8.1f %9.1f kB", kmsg.NameForKey(int16(key)), requests, kB)
		}
	}
	return fmt.Sprintf("%.1f requests, %.1f kB%s", allRequests, allKB, &lines)
}

// trafficConn attributes a response to the connection's last request. It relies on the client writing each request
// with one call.
type trafficConn struct {
	net.Conn
	traffic *traffic
	key     atomic.Uint32
}

func (c *trafficConn) Write(b []byte) (int, error) {
	key := binary.BigEndian.Uint16(b[4:])
	c.key.Store(uint32(key))
	c.traffic.requests[key].Add(1)
	c.traffic.bytes[key].Add(int64(len(b)))
	return c.Conn.Write(b)
}

func (c *trafficConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.traffic.bytes[c.key.Load()].Add(int64(n))
	return n, err
}

// crowd is an app with many processes. It re-keys page views, and counts them both in total and by hour.
type crowd struct {
	*cluster
	in      string
	tasks   int
	plan    *topology.Plan
	totals  *topology.Table[string, int64]
	out     *reader
	apps    []*running
	traffic traffic
	sent    int64
}

func newCrowd(c *cluster, partitions int) *crowd {
	cr := &crowd{cluster: c, in: c.topic("in", int32(partitions)), tasks: 2 * partitions}
	out := c.topic("out", 1)
	top := topology.New()
	pages := top.From(topology.NewTopic(cr.in, serde.String, serde.String)).GroupBy("by-page", func(page string) string { return page })
	cr.totals = pages.Count("totals")
	pages.Window(topology.Tumbling(time.Hour)).Count("views").To(topology.NewTopic(out, serde.Windowed(serde.String, time.Hour), serde.Int64))
	cr.plan = must(top.Build())(c.t)
	cr.out = c.reader(out)
	return cr
}

// grow starts more processes, and waits until each has its share of the tasks.
func (cr *crowd) grow(processes int) {
	cr.t.Helper()
	for range processes {
		cr.apps = append(cr.apps, cr.start(cr.plan, func(cfg *stream.Config) {
			listening(cfg)
			cfg.Dialer = cr.traffic.dial
			cfg.Workers = 1
			cfg.MemoryBytes = 32 << 20
			cfg.CommitInterval = 0
			cfg.SessionTimeout = time.Minute // all processes share this machine's cores
			cfg.TransactionTimeout = time.Minute
		}))
	}
	// Stop the processes together. One after the other, each would cause a rebalance.
	cr.t.Cleanup(func() {
		for _, app := range cr.apps {
			app.stop()
		}
	})
	cr.awaitBalance()
}

// awaitBalance waits until each process runs its share of the tasks. The processes share this machine's cores, so the
// time limit grows with their number.
func (cr *crowd) awaitBalance() {
	cr.t.Helper()
	deadline := time.Now().Add(await.Timeout * time.Duration(1+len(cr.apps)/50))
	for poll := time.Tick(50 * time.Millisecond); ; <-poll {
		err := cr.checkBalance()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			cr.t.Fatal(err)
		}
	}
}

func (cr *crowd) checkBalance() error {
	share := cr.tasks / len(cr.apps)
	total := 0
	for i, app := range cr.apps {
		n := len(ranTasks(app))
		if n < share || n > share+1 || app.State() != stream.Running {
			return fmt.Errorf("process %d is %s and runs %d tasks, want %d", i, app.State(), n, share)
		}
		total += n
	}
	if total != cr.tasks {
		return fmt.Errorf("%d of %d tasks are running", total, cr.tasks)
	}
	return nil
}

// stopOne stops the process that was started last, and waits until the others have taken over.
func (cr *crowd) stopOne() {
	cr.t.Helper()
	last := len(cr.apps) - 1
	cr.apps[last].stopped()
	cr.apps = slices.Delete(cr.apps, last, last+1)
	cr.awaitBalance()
}

// pass writes one view each of n new pages, and waits for their results.
func (cr *crowd) pass(n int) {
	cr.t.Helper()
	var views []plan.Record
	for range n {
		cr.sent++
		views = append(views, plan.Record{Timestamp: cr.sent, Key: fmt.Append(nil, cr.sent), Value: fmt.Append(nil, "page-", cr.sent)})
	}
	cr.produce(cr.in, views...)
	cr.out.until("the results", func(plan.Record) bool { n--; return n == 0 })
}

// checkTotal queries a page's total through one process.
func (cr *crowd) checkTotal(app *running, page int64) {
	cr.t.Helper()
	ctx, cancel := context.WithTimeout(cr.t.Context(), await.Timeout)
	defer cancel()
	eventually(cr.t, func() error {
		total, _, err := app.Table(cr.totals).Get(ctx, fmt.Sprint("page-", page))
		if err != nil || total > 1 {
			cr.t.Fatalf("page %d has %d views, %v", page, total, err)
		}
		if total == 0 {
			return fmt.Errorf("page %d has no views", page)
		}
		return nil
	})
}

// runCrowd checks that an app computes its results, and that each process finds the others' rows, before and after
// tasks have moved.
func runCrowd(c *cluster, processes, partitions int) {
	cr := newCrowd(c, partitions)
	cr.grow(processes)
	check := func() {
		cr.pass(2 * partitions)
		for page := range cr.sent {
			cr.checkTotal(cr.apps[int(page)%len(cr.apps)], page+1)
		}
	}
	check()
	cr.stopOne()
	check()
}

func TestManyProcesses(t *testing.T) {
	slow.Test(t)
	// With the race detector, as in .ci/race, 200 processes need 7 GB, and more CPU than the other packages leave them.
	if slow.Nightly() && !testing.Short() {
		runCrowd(newCluster(t), 200, 256)
		return
	}
	t.Parallel()
	runCrowd(newCluster(t), 8, 8)
}

func TestManyProcessesOnKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t))
	runCrowd(clusterAt(t, address), 200, 256)
}

// TestTrafficOfManyProcesses prints the figures in docs/operations/sizing.md.
func TestTrafficOfManyProcesses(t *testing.T) {
	if *crowdProcesses == 0 {
		t.Skip("this is a measurement: set -processes to run it")
	}
	cr := newCrowd(newCluster(t), *crowdPartitions)
	processes := float64(*crowdProcesses)
	report := func(what string, work func()) {
		cr.traffic.take(1)
		began := time.Now()
		work()
		t.Logf("%s took %v. Per process: %s", what, time.Since(began).Round(time.Millisecond), cr.traffic.take(processes))
	}
	reportRate := func(what string, everySecond func()) {
		cr.traffic.take(1)
		began := time.Now()
		for second := time.Tick(time.Second); time.Since(began) < 20*time.Second; <-second {
			everySecond()
		}
		t.Logf("%s, per process and second: %s", what, cr.traffic.take(processes*time.Since(began).Seconds()))
	}
	report("The start", func() { cr.grow(*crowdProcesses) })
	report("The first records", func() { cr.pass(4 * *crowdPartitions) })
	reportRate("At ten records per second", func() { cr.pass(10) })
	reportRate("Coming to rest", func() {})
	reportRate("Idle", func() {})
	report("The first query in each process", func() {
		for i, app := range cr.apps {
			cr.checkTotal(app, int64(i)+1)
		}
	})
	report("The stop of one process", cr.stopOne)
	report("The start of one process", func() { cr.grow(1) })
}
