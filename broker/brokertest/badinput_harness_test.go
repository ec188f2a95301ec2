package brokertest_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/await"
	"github.com/leatlog/leat/internal/slow"
)

// fullSize runs the classes of bad input at full size, one after the other, and also checks the
// latency of the bystander. It needs an idle machine.
var fullSize = os.Getenv("LEAT_TEST_FULL_SIZE") != ""

// attackClass is a class of bad input that TestBadInput sends to a broker of its own.
type attackClass struct {
	name string
	run  func(*attack)
}

var attackClasses []attackClass

// quickClasses are the classes that run without LEAT_TEST_SLOW, one of each kind. Each class costs a process.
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

// attack is one run of a class. The broker is a process, so that the memory of the clients does not
// count.
type attack struct {
	t       *testing.T
	address string // of the broker's listener, also known before start
	dir     string // for the files of the class; the broker uses data and broker.log in it
	// bystander is the well-behaved client. It writes and reads the topic "bystander".
	bystander *kgo.Client
	note      string // what the class reports in the table

	ask    io.Writer
	answer io.Reader
	table  io.Writer
}

// runAttacks runs the classes of badInputClass as subtests.
func runAttacks(t *testing.T) {
	var table io.Writer = io.Discard
	if fullSize {
		w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
		defer w.Flush()
		fmt.Fprintln(w, "class\textra memory\tp99 alone\tp99 meanwhile\ttook\t")
		table = w
		// The attacker shares this process with the bystander. Collecting its garbage would delay the bystander too.
		defer debug.SetGCPercent(debug.SetGCPercent(1000))
		keepCPUsAwake(t)
	}
	for _, class := range attackClasses {
		t.Run(class.name, func(t *testing.T) {
			if !fullSize {
				if !slices.Contains(quickClasses, class.name) {
					slow.Test(t)
				}
				t.Parallel()
			}
			class.run(&attack{t: t, address: brokertest.FreeAddress(t), dir: t.TempDir(), table: table})
		})
	}
}

// keepCPUsAwake lets each CPU run a loop whenever it would be idle, until the test ends. The host of a virtual machine can
// take milliseconds to resume an idle CPU. That happens at random, and changes the p99 more than an attack does.
//
// It needs the programs of util-linux. The loop makes no system calls, because they would delay the bystander.
func keepCPUsAwake(t *testing.T) {
	for cpu := range runtime.NumCPU() {
		loop := exec.CommandContext(t.Context(), "setpriv", "--pdeathsig", "KILL", "taskset", "--cpu-list", fmt.Sprint(cpu),
			"chrt", "--idle", "0", "sh", "-c", "while :; do :; done")
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if out, err := loop.CombinedOutput(); t.Context().Err() == nil {
				t.Logf("latencies will vary more, because CPU %d can sleep: %v %s", cpu, err, out)
			}
		}()
		t.Cleanup(func() { <-ended })
	}
}

// sized returns small, or full with LEAT_TEST_FULL_SIZE.
func sized[T any](small, full T) T {
	if fullSize {
		return full
	}
	return small
}

// start starts the broker and connects the bystander with opts. The broker has a plaintext listener
// at a.address and default settings, unless settings (name=value) change that.
func (a *attack) start(settings []string, opts ...kgo.Opt) {
	t := a.t
	t.Helper()
	log, err := os.Create(filepath.Join(a.dir, "broker.log"))
	a.must(err)
	defer log.Close()
	settings = append([]string{"alone=", "memory=", "log.dirs=" + filepath.Join(a.dir, "data"), "listeners=PLAINTEXT://" + a.address}, settings...)
	cmd := exec.Command(os.Args[0])
	// On a busy machine the garbage collector falls behind, so small runs allow less garbage.
	cmd.Env = append(os.Environ(), nodeEnv+"="+strings.Join(settings, "\n"), sized("GOGC=50", "GOGC=100"))
	cmd.Stderr = log
	a.ask, err = cmd.StdinPipe()
	a.must(err)
	a.answer, err = cmd.StdoutPipe()
	a.must(err)
	a.must(cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if text := a.log(); t.Failed() || strings.Contains(text, "panic") || strings.Contains(text, "DATA RACE") {
			t.Errorf("the broker logged:\n%s", text[max(0, len(text)-5000):])
		}
	})
	await.True(t, "the broker is ready", func() bool { return strings.Contains(a.log(), "broker ready") })
	a.bystander, err = kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(a.address), kgo.DefaultProduceTopic("bystander"), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond })}, opts...)...)
	a.must(err)
	t.Cleanup(a.bystander.Close)
	a.createTopic("bystander", 1, nil)
	a.bystander.AddConsumeTopics("bystander")
	a.must(a.roundTrip())
}

func (a *attack) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *attack) createTopic(name string, partitions int32, config map[string]*string) {
	a.t.Helper()
	_, err := kadm.NewClient(a.bystander).CreateTopic(testContext(a.t), partitions, 1, config, name)
	a.must(err)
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
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: attackerIP()}, Timeout: testTimeout}
	c, err := dialer.Dial("tcp", a.address)
	if err != nil {
		a.t.Error(err)
		c, _ = net.Pipe()
		c.Close()
	}
	a.t.Cleanup(func() { c.Close() })
	return &wireConn{c, a.t}
}

// limitSendBuffer is for connections on which the attacker sends more than the broker reads. Otherwise this process copies
// megabytes into the buffer of each socket. The broker never sees them, but the bystander waits.
func (a *attack) limitSendBuffer(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		a.must(tcp.SetWriteBuffer(32 << 10))
	}
}

// floodTime is how long a flood lasts at full size, and the shortest time of a measurement.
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

// measure calls send while the bystander works. The bystander must see no error, and the broker must
// need less than maxGrowth of extra memory. At full size, the p99 of the bystander may at most double.
func (a *attack) measure(send func()) {
	a.t.Helper()
	alone := a.p99During(func() {}, sized(0, floodTime))
	a.growth()
	began := time.Now()
	meanwhile := a.p99During(send, sized(0, floodTime))
	growth := a.growth()
	fmt.Fprintf(a.table, "%s\t%d MiB\t%v\t%v\t%v\t%s\n", strings.ReplaceAll(filepath.Base(a.t.Name()), "_", " "), growth>>20,
		alone.Round(time.Microsecond), meanwhile.Round(time.Microsecond), time.Since(began).Round(time.Second), a.note)
	if growth >= maxGrowth {
		a.t.Errorf("the broker grew by %d MiB", growth>>20)
	}
	if fullSize && meanwhile > 2*alone {
		a.t.Errorf("the p99 of the bystander rose from %v to %v", alone, meanwhile)
	}
}

// p99During returns the p99 of the bystander's round trips while f runs, or for atLeast if that is
// longer. The last round trip begins after f has returned.
func (a *attack) p99During(f func(), atLeast time.Duration) time.Duration {
	var took []time.Duration
	var bystander sync.WaitGroup
	running, stop := context.WithCancel(context.Background())
	end := time.Now().Add(atLeast)
	bystander.Go(func() {
		for last := false; !last; time.Sleep(sized(20*time.Millisecond, time.Millisecond)) {
			began := time.Now()
			last = running.Err() != nil && began.After(end)
			err := a.roundTrip()
			if took = append(took, time.Since(began)); err != nil {
				a.t.Errorf("the bystander failed: %v", err)
				return
			}
		}
	})
	func() {
		defer bystander.Wait() // also if f ends the test
		defer stop()
		f()
	}()
	slices.Sort(took)
	return took[len(took)*99/100]
}

// roundTrip lets the bystander write a record and read it.
func (a *attack) roundTrip() error {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	written, err := a.bystander.ProduceSync(ctx, &kgo.Record{Value: make([]byte, 100)}).First()
	for err == nil {
		fetches := a.bystander.PollFetches(ctx)
		if slices.ContainsFunc(fetches.Records(), func(r *kgo.Record) bool { return r.Offset == written.Offset }) {
			return nil
		}
		err = fetches.Err()
	}
	return err
}

// growth returns by how many bytes the broker has grown at most since the last call.
func (a *attack) growth() (bytes uint64) {
	a.t.Helper()
	fmt.Fprintln(a.ask)
	_, err := fmt.Fscanln(a.answer, &bytes)
	a.must(err)
	return bytes
}

// reportMemory answers [attack.growth] in the process of the broker. It counts all memory that Go has
// from the operating system, with stacks and garbage. It ends the process when the test has ended.
func reportMemory() {
	asked := make(chan struct{})
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			asked <- struct{}{}
		}
		os.Exit(1)
	}()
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
