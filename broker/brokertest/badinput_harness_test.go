package brokertest_test

import (
	"bytes"
	"cmp"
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
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// fullSize runs the classes of bad input at full size, one after the other, and also checks the
// latency of the bystander. It needs an idle machine.
var fullSize = os.Getenv("LEAT_TEST_FULL_SIZE") != ""

// attackClass is a class of bad input that TestBadInput sends to a broker of its own.
type attackClass struct {
	name string
	run  func(*attack)
}

// attackClasses begins with the control of the experiment.
var attackClasses = []attackClass{{"no attack", func(a *attack) {
	a.start(nil)
	a.measure(func() {})
}}}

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

// attack is one run of a class. The test is the attacker. The broker is a process, so that the memory of the clients
// does not count. The bystander is a process too, so that it does not wait for the goroutines of the attacker.
type attack struct {
	t       *testing.T
	address string      // of the broker's listener, also known before start
	dir     string      // for the files of the class; the broker uses data and broker.log in it
	honest  *kgo.Client // connects like the bystander
	note    string      // what the class reports in the table

	broker, bystander child

	// The results of measure.
	grown            uint64
	alone, meanwhile time.Duration
}

// child is a process of the test binary that answers lines of its standard input with numbers.
type child struct {
	ask    io.Writer
	answer io.Reader
}

// runAttacks runs the classes of badInputClass as subtests.
func runAttacks(t *testing.T) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	if fullSize {
		defer table.Flush()
		fmt.Fprintln(table, "class\textra memory\tp99 alone\tp99 meanwhile\tfactor\tof all runs\t")
		// Collecting the garbage of the attacker would take processors from the broker.
		defer debug.SetGCPercent(debug.SetGCPercent(1000))
		keepCPUsAwake(t)
	}
	for _, class := range attackClasses {
		t.Run(class.name, func(t *testing.T) {
			if fullSize {
				class.repeat(t, table)
				return
			}
			if !slices.Contains(quickClasses, class.name) {
				slow.Test(t)
			}
			t.Parallel()
			class.once(t)
		})
	}
}

func (class attackClass) once(t *testing.T) *attack {
	a := &attack{t: t, address: brokertest.FreeAddress(t), dir: t.TempDir()}
	if class.run(a); a.alone == 0 {
		t.Fatal("the class did not call measure")
	}
	return a
}

// repeat runs a class for a minute, an odd number of times and at least three times. In the median run, the p99 of the
// bystander may at most double. A single run proves little: the class "no attack" shows how much the p99 changes by itself.
func (class attackClass) repeat(t *testing.T, table io.Writer) {
	var runs []*attack
	for began := time.Now(); time.Since(began) < time.Minute || len(runs) < 3 || len(runs)%2 == 0; {
		before := len(runs)
		if t.Run(fmt.Sprint("run ", before+1), func(t *testing.T) { runs = append(runs, class.once(t)) }); len(runs) == before {
			return // it was skipped, or ended early
		}
	}
	slices.SortFunc(runs, func(a, b *attack) int { return cmp.Compare(a.factor(), b.factor()) })
	var grown uint64
	var factors []float64
	for _, a := range runs {
		grown, factors = max(grown, a.grown), append(factors, a.factor())
	}
	median := runs[len(runs)/2]
	fmt.Fprintf(table, "%s\t%d MiB\t%v\t%v\t%.2f\t%.1f\t%s\n", class.name, grown>>20,
		median.alone.Round(time.Microsecond), median.meanwhile.Round(time.Microsecond), median.factor(), factors, median.note)
	if median.factor() > 2 {
		t.Errorf("the p99 of the bystander rose from %v to %v", median.alone, median.meanwhile)
	}
}

// factor returns how many times longer the p99 of the bystander was during the attack.
func (a *attack) factor() float64 { return float64(a.meanwhile) / float64(a.alone) }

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

// start starts the broker and the bystander. The broker has a plaintext listener at a.address and default settings, unless
// settings (name=value) change that. client has the lines of the bystander's client.properties.
func (a *attack) start(settings []string, client ...string) {
	t := a.t
	t.Helper()
	settings = append([]string{"alone=", "memory=", "log.dirs=" + filepath.Join(a.dir, "data"), "listeners=PLAINTEXT://" + a.address}, settings...)
	// On a busy machine the garbage collector falls behind, so small runs allow less garbage.
	a.broker = a.spawn("broker", nodeEnv+"="+strings.Join(settings, "\n"), sized("GOGC=50", "GOGC=100"))
	await.True(t, "the broker is ready", func() bool { return strings.Contains(a.log(), "broker ready") })

	file := filepath.Join(a.dir, "client.properties")
	a.must(os.WriteFile(file, []byte(strings.Join(append(client, "bootstrap.servers="+a.address), "\n")), 0o600))
	var err error
	a.honest, err = newHonestClient(file)
	a.must(err)
	t.Cleanup(a.honest.Close)
	a.createTopic("bystander", 1, nil)
	// Its own garbage collection would raise the p99 without an attack, and so hide the effect of one.
	a.bystander = a.spawn("bystander", bystanderEnv+"="+file, "GOGC=1000")
	a.p99During(func() {}, 0) // it connects
}

// spawn starts the test binary with more variables in its environment. Its log is name.log in a.dir.
func (a *attack) spawn(name string, env ...string) (c child) {
	log, err := os.Create(filepath.Join(a.dir, name+".log"))
	a.must(err)
	defer log.Close()
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), log
	c.ask, err = cmd.StdinPipe()
	a.must(err)
	c.answer, err = cmd.StdoutPipe()
	a.must(err)
	a.must(cmd.Start())
	a.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		text, _ := os.ReadFile(log.Name())
		if a.t.Failed() || bytes.Contains(text, []byte("panic")) || bytes.Contains(text, []byte("DATA RACE")) {
			a.t.Errorf("the %s logged:\n%s", name, text[max(0, len(text)-5000):])
		}
	})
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
// megabytes into the buffer of each socket. The broker never sees them, but it waits for a processor.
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
// need less than maxGrowth of extra memory.
func (a *attack) measure(send func()) {
	a.t.Helper()
	a.alone = a.p99During(func() {}, sized(0, floodTime))
	a.askFor(a.broker)
	a.meanwhile = a.p99During(send, sized(0, floodTime))
	if a.grown = a.askFor(a.broker); a.grown >= maxGrowth {
		a.t.Errorf("the broker grew by %d MiB", a.grown>>20)
	}
}

// p99During returns the p99 of the bystander's round trips while f runs, or for atLeast if that is longer.
func (a *attack) p99During(f func(), atLeast time.Duration) time.Duration {
	a.t.Helper()
	fmt.Fprintln(a.bystander.ask)
	end := time.After(atLeast)
	f()
	<-end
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
