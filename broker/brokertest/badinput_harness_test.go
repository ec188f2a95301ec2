package brokertest_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// attackClass is a class of bad input that TestBadInput sends to a broker of its own.
type attackClass struct {
	name string
	run  func(*attack)
}

var attackClasses []attackClass

// quickClasses are the classes that run with the race detector, one of each kind. Each class costs a process, so the quick
// suite runs only the first.
var quickClasses = []string{"slow requests", "corrupt batches", "decompression bombs", "failed login floods", "denied requests",
	"forged node messages with a key", "groups"}

// badInputClass adds a class to TestBadInput. run calls [attack.start] and then [attack.measure]:
//
//	func init() { badInputClass("garbage", sendGarbage) }
//
//	func sendGarbage(a *attack) {
//		a.start([]string{"max.connections=100"})
//		a.measure(func() { a.flood(8, func(int) { ... a.dial() ... }) })
//	}
func badInputClass(name string, run func(*attack)) {
	attackClasses = append(attackClasses, attackClass{name, run})
}

// attack is one run of a class. The test is the attacker. The broker is a process, so that the memory of the clients
// does not count. The bystander is a process too, so that it does not wait for the goroutines of the attacker.
type attack struct {
	t       *testing.T
	address string      // of the broker's listener, also known before start
	dir     string      // for the files of the class; the broker uses data and broker.log in it
	honest  *kgo.Client // connects like the bystander
	note    string      // what the class logs
	allowed uint64      // bytes by which the broker may grow

	origin
	accepted int // by measureLimit, before the restart

	broker, bystander child
	measured          bool
}

// The budgets of a broker under attack are small, so that a quick attack can exceed them.
const (
	requestBudget = 32 << 20
	requestBytes  = 4 << 20
	// unpackBudget is the buffers for the largest decompressed batches, on up to 15 cores.
	unpackBudget = (16 + 64) << 20
	// stateBudget is the memory of the ids or groups that a class allows.
	stateBudget = 16 << 20
)

// allow lets the broker grow by another budget. The garbage collector of Go lets the heap grow by half of what is in use.
func (a *attack) allow(budget int) { a.allowed += uint64(budget) * 3 / 2 }

// child is a process of the test binary that answers lines of its standard input with numbers.
type child struct {
	ask    io.Writer
	answer io.Reader
	kill   func()
}

// runAttacks runs the classes of badInputClass as subtests. At full size, they run one after the other.
func runAttacks(t *testing.T) {
	for _, class := range attackClasses {
		t.Run(class.name, func(t *testing.T) {
			if !slow.FullSize() {
				if !slices.Contains(quickClasses, class.name) {
					slow.Test(t)
				}
				if class.name != quickClasses[0] {
					slow.Extra(t)
				}
				t.Parallel()
			}
			eachOrigin(t, func(t *testing.T, addresses int) func(round int) {
				a := &attack{t: t, address: brokertest.FreeAddress(t), dir: t.TempDir()}
				a.addresses = addresses
				return func(round int) {
					a.round = round
					a.allowed = 0
					a.measured = false
					if round > 0 {
						a.bystander.kill()
						a.broker.kill()
					}
					class.run(a)
					if !a.measured {
						t.Fatal("the class did not call measure")
					}
				}
			})
		})
	}
}

// origin holds a workload's source addresses and its current round.
type origin struct {
	addresses int // 1, or several that take turns
	round     int // 1 after the broker was killed and has restarted with its data
	dialed    atomic.Int32
}

// eachOrigin runs a workload from one address. With LEAT_TEST_SLOW, it also runs it from eight, and repeats that after a
// restart. A nightly run restarts with one address too.
//
// prepare returns the function for a round, which must kill the broker of the previous one.
func eachOrigin(t *testing.T, prepare func(t *testing.T, addresses int) func(round int)) {
	if !slow.Enabled() || testing.Short() {
		prepare(t, 1)(0)
		return
	}
	for _, addresses := range []int{1, 8} {
		t.Run(fmt.Sprint("addresses=", addresses), func(t *testing.T) {
			if addresses > 1 && attackerIP().String() == "127.0.0.1" {
				t.Skip("the system has only one loopback address")
			}
			run := prepare(t, addresses)
			run(0)
			restarts := addresses > 1 || slow.Nightly()
			if restarts && !t.Failed() {
				t.Log("after a kill and a restart:")
				run(1)
			}
		})
	}
}

// ip returns one of the addresses.
func (o *origin) ip(n int) net.IP {
	ip := slices.Clone(attackerIP())
	ip[len(ip)-1] += byte(n % o.addresses)
	return ip
}

// dialNext connects from the next address.
func (o *origin) dialNext(address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: o.ip(int(o.dialed.Add(1)))}, Timeout: testTimeout}
	return dialer.Dial("tcp", address)
}

// sized returns small, or full with LEAT_TEST_FULL_SIZE.
func sized[T any](small, full T) T {
	if slow.FullSize() {
		return full
	}
	return small
}

// start starts the broker and the bystander. The broker has a plaintext listener at a.address and default settings apart from
// the budgets, unless settings (name=value) change that. client has the lines of the bystander's client.properties.
func (a *attack) start(settings []string, client ...string) {
	t := a.t
	t.Helper()
	settings = append([]string{"alone=", "memory=", "log.dirs=" + filepath.Join(a.dir, "data"), "listeners=PLAINTEXT://" + a.address,
		fmt.Sprint("queued.max.request.bytes=", requestBudget), fmt.Sprint("socket.request.max.bytes=", requestBytes)}, settings...)
	a.allow(requestBudget + stateBudget)
	a.broker = a.spawn("broker", nodeEnv+"="+strings.Join(settings, "\n"), "GOGC=50")
	await.True(t, "the broker is ready", func() bool { return strings.Contains(a.log(), "broker ready") })

	file := filepath.Join(a.dir, "client.properties")
	a.must(os.WriteFile(file, []byte(strings.Join(append(client, "bootstrap.servers="+a.address), "\n")), 0o600))
	var err error
	a.honest, err = newHonestClient(file)
	a.must(err)
	t.Cleanup(a.honest.Close)
	a.createTopic("bystander", 1, nil)
	a.bystander = a.spawn("bystander", bystanderEnv+"="+file)
	a.slowestDuring(func() {}) // it connects
}

// spawn starts the test binary with more variables in its environment. Its log is name.log in a.dir.
func (a *attack) spawn(name string, env ...string) (c child) {
	log, err := os.Create(filepath.Join(a.dir, name+".log"))
	a.must(err)
	defer log.Close()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = log
	c.ask, err = cmd.StdinPipe()
	a.must(err)
	c.answer, err = cmd.StdoutPipe()
	a.must(err)
	a.must(cmd.Start())
	c.kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		text, _ := os.ReadFile(log.Name())
		if a.t.Failed() || bytes.Contains(text, []byte("panic")) || bytes.Contains(text, []byte("DATA RACE")) {
			a.t.Errorf("the %s logged:\n%s", name, text[max(0, len(text)-5000):])
		}
	})
	a.t.Cleanup(c.kill)
	return c
}

// askFor sends a line to a child and returns its answer.
func (a *attack) askFor(c child) (n uint64) {
	a.t.Helper()
	fmt.Fprintln(c.ask)
	if _, err := fmt.Fscanln(c.answer, &n); err != nil {
		a.t.Fatalf("the broker or the bystander has failed, see their logs: %v", err)
	}
	return n
}

func (a *attack) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *attack) createTopic(name string, partitions int32, config map[string]*string) {
	a.t.Helper()
	_, err := kadm.NewClient(a.honest).CreateTopic(testContext(a.t), partitions, 1, config, name)
	if a.round == 0 || !errors.Is(err, kerr.TopicAlreadyExists) {
		a.must(err)
	}
}

// log returns what the broker has logged at level info and above, as lines of JSON.
func (a *attack) log() string {
	text, _ := os.ReadFile(filepath.Join(a.dir, "broker.log"))
	return string(text)
}

// attackerIP is another address than that of the bystander, if the system has one.
var attackerIP = sync.OnceValue(func() net.IP {
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		return net.IPv4(127, 0, 0, 1)
	}
	l.Close()
	return net.IPv4(127, 0, 0, 2)
})

// dial connects the attacker to a.address. The connection is closed with the test at the latest.
// After an error, dial fails the test and returns a closed connection, so any goroutine may call it.
func (a *attack) dial() *wireConn {
	c, err := a.dialNext(a.address)
	if err != nil {
		a.t.Error(err)
		c, _ = net.Pipe()
		c.Close()
	}
	a.t.Cleanup(func() { c.Close() })
	return &wireConn{c, a.t}
}

// dialEach connects from each address of the attacker, and returns the connection for request number n.
func (a *attack) dialEach() func(n int) *wireConn {
	conns := make([]*wireConn, a.addresses)
	for n := range conns {
		conns[n] = a.dial()
	}
	return func(n int) *wireConn { return conns[n%len(conns)] }
}

// limitSendBuffer is for connections on which the attacker sends more than the broker reads. Otherwise this process copies
// megabytes into the buffer of each socket. The broker never sees them, but it waits for a processor.
func (a *attack) limitSendBuffer(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		a.must(tcp.SetWriteBuffer(32 << 10))
	}
}

// floodTime is how long a flood lasts at full size.
const floodTime = 3 * time.Second

// flood calls send on several goroutines: once on each, or at full size again and again.
func (a *attack) flood(goroutines int, send func(goroutine int)) {
	end := time.Now().Add(sized(0, floodTime))
	var all sync.WaitGroup
	for n := range goroutines {
		all.Go(func() {
			for send(n); time.Now().Before(end) && !a.t.Failed(); {
				send(n)
			}
		})
	}
	all.Wait()
}

// measure calls send while the bystander works. The bystander must complete each round trip without an error, and the
// broker must stay within its budgets.
func (a *attack) measure(send func()) {
	a.t.Helper()
	a.measured = true
	a.askFor(a.broker)
	slowest := a.slowestDuring(send)
	grown := a.askFor(a.broker)
	a.t.Logf("%d MiB more memory, slowest round trip %v %s", grown>>20, slowest.Round(time.Millisecond), a.note)
	if grown > a.allowed {
		a.t.Errorf("the broker grew by %d MiB, but its budgets allow %d MiB", grown>>20, a.allowed>>20)
	}
}

// slowestDuring returns the longest round trip of the bystander while f runs.
func (a *attack) slowestDuring(f func()) time.Duration {
	a.t.Helper()
	fmt.Fprintln(a.bystander.ask)
	f()
	return time.Duration(a.askFor(a.bystander))
}

// reportMemory runs in the process of the broker. It answers each line with the bytes by which the process has grown at most
// since the last one. It counts all memory that Go has from the operating system, with stacks and garbage.
func reportMemory() {
	asked := questions()
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	used := func() uint64 {
		metrics.Read(samples)
		return samples[0].Value.Uint64() - samples[1].Value.Uint64()
	}
	var base, peak uint64
	for tick := time.Tick(10 * time.Millisecond); ; {
		select {
		case <-tick:
			peak = max(peak, used())
		case <-asked:
			growth := max(peak, used()) - base
			debug.FreeOSMemory()
			base = used()
			peak = base
			fmt.Println(growth)
		}
	}
}
