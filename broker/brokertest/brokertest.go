// Package brokertest runs a real broker inside a test.
//
//	func TestOrders(t *testing.T) {
//		b := brokertest.Start(t)
//		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
//		...
//	}
//
// The broker listens on a free loopback port, stores its data in a temporary directory, and stops when the test ends.
// Use [Broker.Kill] and [Broker.Restart] to test how your program handles a broker crash.
//
// [StartCluster] starts several nodes that you can stop individually. To run existing tests against a three-node
// cluster, set the environment variable LEAT_TEST_NODES=3 (see [Start]).
//
// A few defaults differ from production to keep tests fast. Groups don't wait for more members before their first
// rebalance, session timeouts can be as short as 100 ms, and __consumer_offsets and __transaction_state have only
// five partitions each.
package brokertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/memnet"
	"github.com/leatlog/leat/internal/sealed"
)

// Option configures a test broker.
type Option func(*options)

type options struct {
	memoryNetwork bool
	logs          bool
	configure     []func(*broker.Config)
}

// InMemoryNetwork makes the broker listen in memory instead of on a port. Clients must connect with
// [Broker.Dial].
func InMemoryNetwork() Option { return func(o *options) { o.memoryNetwork = true } }

// InMemoryDisk stores all data in memory. [Broker.PowerCut] requires it.
func InMemoryDisk() Option {
	return Configure(func(c *broker.Config) {
		sealed.Edit(c).Disk = vfs.NewMem()
		c.DataDir = "data"
	})
}

// Dir stores the data in dir instead of t.TempDir().
func Dir(dir string) Option {
	return Configure(func(c *broker.Config) { c.DataDir = dir })
}

// Set changes a broker setting by name, such as "num.partitions". If the name or value is invalid, [Start] or
// [StartCluster] panics.
func Set(name, value string) Option {
	return func(o *options) {
		o.configure = append(o.configure, func(c *broker.Config) {
			if err := c.Set(name, value); err != nil {
				panic(err)
			}
		})
	}
}

// Configure calls f to modify the broker's configuration before it starts.
func Configure(f func(*broker.Config)) Option {
	return func(o *options) { o.configure = append(o.configure, f) }
}

// Logs sends the broker's log output to the test log.
func Logs() Option { return func(o *options) { o.logs = true } }

// defaults make groups start at once, and keep the internal topics small.
var defaults = []Option{
	Set("group.initial.rebalance.delay.ms", "0"), Set("group.min.session.timeout.ms", "100"),
	Set("offsets.topic.num.partitions", "5"), Set("transaction.state.log.num.partitions", "5"),
}

const (
	// startTimeout is the time limit for starting a broker. Startup takes milliseconds unless the machine is overloaded.
	startTimeout = time.Minute
	// portTimeout is how long to wait for a port that is still in use.
	portTimeout = 5 * time.Second
)

// Broker is a broker that runs in a test. It is safe for concurrent use, but only one of Kill, Stop
// and Restart may run at a time.
type Broker struct {
	t      testing.TB
	config broker.Config
	memory bool
	killed *atomic.Bool // the running broker can no longer use its disk
	all    *Cluster     // the cluster that this Broker stands for, see Start; nil for a single broker

	running  atomic.Pointer[broker.Broker]
	listener atomic.Pointer[memnet.Listener]
}

const (
	memoryAddress = "broker.test:9092" // the address of brokers with InMemoryNetwork
	anyPort       = "127.0.0.1:0"
)

// Start starts a broker and stops it when the test ends. It fails the test if the broker doesn't start.
//
// If the environment variable LEAT_TEST_NODES is greater than 1, Start runs a cluster with that many nodes instead:
//
//   - The returned Broker has the first node's address. Kill, Stop, Restart and PowerCut affect all nodes at once.
//   - The default replication factor is 3, or the number of nodes if that is smaller.
//   - Options apply to every node, except that [InMemoryNetwork] is ignored.
//
// The variable has no effect if an option sets the node ID, the roles, a custom listener or the cluster addresses.
func Start(t testing.TB, opts ...Option) *Broker {
	t.Helper()
	b := newBroker(t, opts)
	if n := nodesOfTests(t); n > 1 && b.isAlone() {
		return startAsCluster(t, n, opts)
	}
	t.Cleanup(b.Stop)
	b.Restart()
	return b
}

// networkName is unique for each process, so that nodes of different tests do not find each other.
var networkName = sync.OnceValue(func() string { return fmt.Sprintf("test-%d-%d", os.Getpid(), time.Now().UnixNano()) })

// dataDir returns a temporary directory whose path contains no comma, which log.dirs would reject. t.TempDir alone
// won't do, because its path includes the test's name.
func dataDir(t testing.TB) string {
	if !strings.Contains(t.Name(), ",") {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp("", "brokertest")
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("brokertest: %v", err)
		}
	})
	return dir
}

// newBroker returns a broker that is not running.
func newBroker(t testing.TB, opts []Option) *Broker {
	var o options
	for _, opt := range slices.Concat(defaults, opts) {
		opt(&o)
	}
	c := broker.Config{DataDir: dataDir(t), Listen: anyPort, ClusterName: networkName()}
	if !o.memoryNetwork {
		c.Listen = FreeAddress(t)
	}
	if o.logs {
		logger := zerolog.New(zerolog.NewConsoleWriter(zerolog.ConsoleTestWriter(t))).With().Timestamp().Logger()
		c.Logger = logger
	}
	for _, f := range o.configure {
		f(&c)
	}
	if !o.memoryNetwork && firstAddress(c.Listen) == anyPort { // the port must stay the same after a restart
		c.Listen = strings.Replace(c.Listen, anyPort, FreeAddress(t), 1)
	}
	if sealed.Open(&c).Disk == nil {
		sealed.Edit(&c).Disk = vfs.OS{}
	}
	return &Broker{t: t, config: c, memory: o.memoryNetwork}
}

// Addr returns the HOST:PORT that clients connect to: Config.Advertise if it is set, otherwise the
// address of the listener. If there are several, it returns the first.
func (b *Broker) Addr() string {
	switch {
	case b.memory:
		return memoryAddress
	case b.config.Advertise != "":
		return firstAddress(b.config.Advertise)
	}
	return b.Listening()
}

// firstAddress returns the first HOST:PORT in a list of listeners.
func firstAddress(listeners string) string {
	first, _, _ := strings.Cut(listeners, ",")
	return strings.TrimSpace(first[strings.LastIndexByte(first, '/')+1:])
}

// Listening returns the HOST:PORT that the broker actually listens on, even if it advertises a different address. Use
// it as the target of a proxy. The result is meaningless with [InMemoryNetwork].
func (b *Broker) Listening() string { return firstAddress(b.config.Listen) }

// Dial connects to the broker. Pass it to your Kafka client as the dial function, for example with kgo.Dialer. It
// works with [InMemoryNetwork] and across restarts. address is ignored unless LEAT_TEST_NODES started a cluster, in
// which case it selects the node.
func (b *Broker) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if b.all != nil {
		return b.all.dial(ctx, address)
	}
	if b.memory {
		return b.listener.Load().Dial(ctx, network, address)
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", b.Listening())
}

// Running returns the underlying broker, or nil if it has been killed or stopped.
func (b *Broker) Running() *broker.Broker {
	if b.all != nil {
		return b.all.nodes[0].Running()
	}
	return b.running.Load()
}

// ClusterID returns the cluster's ID. The broker must be running.
func (b *Broker) ClusterID() string { return b.Running().ClusterID() }

// Stop stops the broker cleanly. It does nothing if the broker is not running.
func (b *Broker) Stop() {
	if b.all != nil {
		b.all.Stop()
		return
	}
	if r := b.running.Swap(nil); r != nil {
		if err := r.Close(); err != nil {
			b.t.Errorf("brokertest: stop: %v", err)
		}
	}
}

// Kill simulates kill -9: the broker immediately loses access to its disk, and its connections are closed.
func (b *Broker) Kill() {
	if b.all != nil {
		b.all.killAll()
		return
	}
	if r := b.running.Swap(nil); r != nil {
		b.killed.Store(true)
		dead, cancel := context.WithCancel(context.Background())
		cancel()
		_ = r.Shutdown(dead) // it fails, because the broker cannot use its disk
	}
}

// PowerCut simulates a power failure. It kills the broker, and then randomly keeps or discards each unsynced 4 KiB
// block, file length and directory entry. seed determines those choices. PowerCut requires [InMemoryDisk].
func (b *Broker) PowerCut(seed uint64) {
	b.t.Helper()
	if b.all != nil {
		b.all.cutAll(seed)
		return
	}
	disk, ok := sealed.Open(&b.config).Disk.(*vfs.Mem)
	if !ok {
		b.t.Fatal("brokertest: PowerCut needs a broker with InMemoryDisk")
	}
	b.Kill()
	sealed.Edit(&b.config).Disk = disk.Crash(rand.New(rand.NewPCG(seed, 0)))
}

// Restart starts the broker again with the same data and address. If the broker is running, it is stopped first.
func (b *Broker) Restart() {
	b.t.Helper()
	b.Stop()
	if b.all != nil {
		b.all.Restart()
		return
	}
	if err := b.start(); err != nil {
		b.t.Fatalf("brokertest: start: %v", err)
	}
}

// errKilled is the error of all disk operations after Kill.
var errKilled = errors.New("brokertest: the broker was killed")

// start starts the broker, retrying while one of its ports is in use.
//
// A port can stay in use briefly after its broker has stopped. When any test starts a subprocess, the child holds a
// copy of every socket between fork and exec.
func (b *Broker) start() error {
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if err := b.startOnce(); !errors.Is(err, syscall.EADDRINUSE) || time.Since(began) > portTimeout {
			return err
		}
	}
}

func (b *Broker) startOnce() error {
	c := b.config
	killed := new(atomic.Bool)
	disk := vfs.NewFaulty(sealed.Open(&c).Disk, func(vfs.Operation) error {
		if killed.Load() {
			return errKilled
		}
		return nil
	})
	disk.Sendfile = true
	b.killed = killed
	sealed.Edit(&c).Disk = disk
	if b.memory {
		l := memnet.Listen(memoryAddress)
		b.listener.Store(l)
		c.Listener = l
		c.Advertise = memoryAddress
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	r, err := broker.Start(ctx, c)
	if err != nil {
		return err
	}
	if !b.memory && b.Listening() != r.ListenAddr() {
		b.config.Listen = strings.Replace(b.config.Listen, b.Listening(), r.ListenAddr(), 1) // the next start uses the same port
	}
	b.running.Store(r)
	return nil
}
