// Package brokertest runs a real broker inside a test.
//
//	func TestOrders(t *testing.T) {
//		b := brokertest.Start(t)
//		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
//		...
//	}
//
// The broker listens on a free port of the loopback interface and stores its data in a
// temporary directory. It stops when the test ends. [Broker.Kill] and [Broker.Restart] show how a program
// handles the crash of its broker.
//
// With the environment variable LEAT_TEST_NODES=3 the same tests run on a cluster of three nodes,
// see [Start].
//
// Some settings have other defaults than in production: groups do not wait for more members before
// their first rebalance, session timeouts can be as short as 100 ms, and __consumer_offsets and
// __transaction_state have five partitions each.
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
	"github.com/leatlog/leat/broker/internal/testdisk"
)

// Option configures a broker of a test.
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
		testdisk.Set(c, vfs.NewMem())
		c.DataDir = "data"
	})
}

// Dir stores the data in dir instead of t.TempDir().
func Dir(dir string) Option {
	return Configure(func(c *broker.Config) { c.DataDir = dir })
}

// Set changes a setting by its name in Kafka. An invalid name or value fails the test.
func Set(name, value string) Option {
	return func(o *options) {
		o.configure = append(o.configure, func(c *broker.Config) {
			if err := c.Set(name, value); err != nil {
				panic(err)
			}
		})
	}
}

// Configure changes the configuration of the broker.
func Configure(f func(*broker.Config)) Option {
	return func(o *options) { o.configure = append(o.configure, f) }
}

// Logs writes the log of the broker to the log of the test.
func Logs() Option { return func(o *options) { o.logs = true } }

// defaults make groups start at once, and keep the internal topics small.
var defaults = []Option{
	Set("group.initial.rebalance.delay.ms", "0"), Set("group.min.session.timeout.ms", "100"),
	Set("offsets.topic.num.partitions", "5"), Set("transaction.state.log.num.partitions", "5"),
}

const (
	// startTimeout limits a start, which takes milliseconds unless the machine is overloaded.
	startTimeout = time.Minute
	// portTimeout limits the time that a start waits for a port that is in use.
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
	listener atomic.Pointer[broker.MemoryListener]
}

const (
	memoryAddress = "broker.test:9092" // the address of brokers with InMemoryNetwork
	anyPort       = "127.0.0.1:0"
)

// Start starts a broker, and stops it when the test ends. If the broker does not start, the test
// fails.
//
// With LEAT_TEST_NODES=N, Start starts a cluster of N nodes instead. The default replication factor
// is then 3, or N if that is less. The returned Broker has
// the address of the first node. Its methods Kill, Stop, Restart and PowerCut affect all nodes at
// once. The options apply to every node, except for InMemoryNetwork, which is ignored. If an option
// sets the id, the roles or the gossip of a broker, Start starts that broker alone.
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

// dataDir returns a temporary directory without a comma, which log.dirs would take for a separator. The name of t.TempDir()
// contains the name of the test.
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
	if !o.memoryNetwork && firstAddress(c.Listen) == anyPort { // it must survive a restart
		c.Listen = strings.Replace(c.Listen, anyPort, FreeAddress(t), 1)
	}
	if testdisk.Of(&c) == nil {
		testdisk.Set(&c, vfs.OS{})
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

// Listening returns the HOST:PORT of the listener, for a proxy in front of the broker. It is
// invalid with InMemoryNetwork.
func (b *Broker) Listening() string { return firstAddress(b.config.Listen) }

// Dial connects to the broker. It ignores address, except on a cluster. Clients can use it instead
// of their own dial function, for example with kgo.Dialer. It works with InMemoryNetwork and after
// a restart.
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

// Running returns the running broker, or nil after Kill and Stop.
func (b *Broker) Running() *broker.Broker {
	if b.all != nil {
		return b.all.nodes[0].Running()
	}
	return b.running.Load()
}

// ClusterID returns the id of the cluster.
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

// Kill ends the broker like kill -9: it can no longer write to its disk, and its connections break.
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

// PowerCut kills the broker like a power failure. Each 4 KiB block, file length and directory entry
// that was not synced is kept or lost, as seed decides. PowerCut requires InMemoryDisk.
func (b *Broker) PowerCut(seed uint64) {
	b.t.Helper()
	if b.all != nil {
		b.all.cutAll(seed)
		return
	}
	disk, ok := testdisk.Of(&b.config).(*vfs.Mem)
	if !ok {
		b.t.Fatal("brokertest: PowerCut needs a broker with InMemoryDisk")
	}
	b.Kill()
	testdisk.Set(&b.config, disk.Crash(rand.New(rand.NewPCG(seed, 0))))
}

// Restart starts the broker again with its data and its address. It stops a running broker first.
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

// start starts the broker, and tries again while one of its ports is in use.
//
// A port can stay in use for a moment after its broker has stopped. If any test starts a program,
// the new process has a copy of every socket from its fork until its exec.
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
	disk := vfs.NewFaulty(testdisk.Of(&c), func(vfs.Operation) error {
		if killed.Load() {
			return errKilled
		}
		return nil
	})
	disk.Sendfile = true
	b.killed = killed
	testdisk.Set(&c, disk)
	if b.memory {
		l := broker.NewMemoryListener(memoryAddress)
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
