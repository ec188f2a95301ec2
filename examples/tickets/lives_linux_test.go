package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// A life cycle test runs these steps in random order while customers keep using the shop. They mirror the steps in
// stream/internal/systemtest/longevity, but use real processes, so that calls, clients and the vault die with their process.
var steps = []step{
	{"kill", func(l *life) { p := l.processes[l.IntN(len(l.processes))]; l.kill(p); l.start(p.dir) }},
	{"restart", func(l *life) { l.startAll(l.stopAll()) }},
	{"restart-without-state", func(l *life) { l.startAll(make([]string, len(l.stopAll()))) }},
	{"more-processes", func(l *life) { l.start("") }},
	{"rolling-deploy", rollingDeploy},
	{"canary", canary},
	{"drain", func(l *life) { dirs := l.stopAll(); l.command("--drain"); l.startAll(dirs) }},
	{"reset", func(l *life) { dirs := l.stopAll(); l.start(dirs[0], "--reset", "--yes"); l.startAll(dirs[1:]) }},
	{"replay", replay},
	{"rescale", rescale},
	{"savepoint", undoWithSavepoint},
	{"move", move},
}

type step struct {
	name string
	run  func(*life)
}

// By default, TestLives runs one life cycle with half of the steps. Set LEAT_TEST_LIVES to run that many with all
// steps, and LEAT_SEED to choose the first seed.
func TestLives(t *testing.T) {
	slow.Test(t)
	if os.Getenv("LEAT_TEST_LIVES") == "" {
		runLives(t, len(steps)/2, false)
	} else {
		runLives(t, len(steps), false)
	}
}

func TestLivesOnKafka(t *testing.T) { runLives(t, len(steps), true) }

func runLives(t *testing.T, length int, onKafka bool) {
	first, _ := strconv.ParseUint(os.Getenv("LEAT_SEED"), 10, 64)
	lives, _ := strconv.ParseUint(os.Getenv("LEAT_TEST_LIVES"), 10, 64)
	for seed := first; seed < first+max(1, lives); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			l := &life{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, dir: t.TempDir(), addresses: map[string]string{}}
			chosen := slices.Clone(steps)
			if onKafka { // keep the move last, because the app runs on Leat after it
				address := brokertest.FreeAddress(t)
				thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false")
				l.connect(address)
				l.Shuffle(len(chosen)-1, func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
			} else {
				l.connect(startLeat(t))
				l.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
			}
			l.database = pgtest.New(t)
			l.ledger = newLedger(t, seed)
			l.live(seed, chosen[:length])
		})
	}
}

// buildVariable names the environment variable that makes the test binary run a numbered build of the shop. Each
// build adds a different store, so that switching builds is a real topology change.
const buildVariable = "LEAT_CHILD_BUILD"

func init() {
	if build := os.Getenv(buildVariable); build != "" {
		holdTime = 4 * time.Second
		program.Main("tickets", shopBuild(build, os.Getenv("DATABASE_URL")), program.Serve(serve), program.Configure(func(c *stream.Config) {
			c.Workers = 1
			c.SessionTimeout = 6 * time.Second
			c.TransactionTimeout = 6 * time.Second
		}))
	}
}

func shopBuild(build, database string) *topology.Topology {
	t := shop(database)
	t.From(seats.Events()).GroupByKey().Count("events-" + build)
	return t
}

type life struct {
	*rand.Rand
	t        *testing.T
	dir      string
	cluster  string
	client   *client.Client
	database *pgtest.Server
	ledger   *ledger
	// balancer and releaseJSON are only set if the processes run a release instead of a build.
	balancer    *balancer
	releaseJSON string
	// build is the number of the deployed build, and builds is the highest number used so far.
	build, builds, kills int
	started, retries     atomic.Int64

	mu        sync.Mutex
	processes []*process // modified only by the test's main goroutine
	orders    []string
	addresses map[string]string // by customer; "" after an erasure
}

type process struct {
	*procs.Process
	dir, address string
}

func (l *life) live(seed uint64, steps []step) {
	l.start("")
	stopCustomers := l.startCustomers(seed)
	for _, s := range steps {
		l.awaitOrders()
		l.t.Log(time.Now().Format(time.TimeOnly), s.name)
		s.run(l)
	}
	l.awaitOrders()
	stopCustomers()
	l.check()
}

// startCustomers lets customers visit the shop until stop is called, which waits for their last answers.
func (l *life) startCustomers(seed uint64) (stop func()) {
	open, closeShop := context.WithCancel(l.t.Context())
	var visits, callers atomic.Int64
	var running sync.WaitGroup
	l.t.Cleanup(running.Wait)
	for i := range uint64(4) {
		callers.Add(1)
		running.Go(func() {
			defer callers.Add(-1)
			for random := rand.New(rand.NewPCG(seed, 10+i)); open.Err() == nil; {
				l.visit(int(visits.Add(1)), random)
			}
		})
	}
	return func() {
		closeShop()
		l.await("the callers have all answers", func() bool { return callers.Load() == 0 })
	}
}

func rollingDeploy(l *life) {
	if l.IntN(2) == 0 {
		l.builds++
		l.build = l.builds
	}
	for _, old := range slices.Clone(l.processes) {
		l.start("")
		l.stop(old)
	}
}

func canary(l *life) {
	deployed := l.build
	if l.IntN(2) == 0 {
		l.builds++
		l.build = l.builds
	}
	p := l.start("")
	l.build = deployed
	l.awaitOrders()
	l.stop(p)
}

// replay runs --replay alongside the app. If the replay calls the payment service, the ledger fails the test.
func replay(l *life) {
	const inconclusive = 3
	if status, p := l.try("--replay", "start..end", "--diff"); status != 0 && status != inconclusive {
		l.t.Fatalf("the replay has ended with %d: %s", status, p.LastWords())
	}
}

// rescale attempts a rescale and checks that it changes nothing, because the program still declares three partitions.
// TestChanges does a real rescale.
func rescale(l *life) {
	dirs := l.stopAll()
	l.await("the transactions of killed processes have ended", func() bool {
		open, err := client.Admin(l.client).ListTransactions(l.t.Context(), nil, []string{"Ongoing", "PrepareCommit", "PrepareAbort"})
		return err == nil && len(open) == 0
	})
	before := l.ends()
	built, err := shopBuild(fmt.Sprint(l.build), l.database.URL).Build()
	l.must(err)
	config := stream.Config{AppID: "tickets", Bootstrap: []string{l.cluster}}
	for _, add := range []bool{false, true} {
		_, err := admin.Rescale(l.t.Context(), built, config, admin.RescaleOptions{Partitions: 6, AddToInputs: add})
		if err != nil && !strings.Contains(err.Error(), "nothing was changed") {
			l.t.Fatal(err)
		}
	}
	if after := l.ends(); !maps.Equal(before, after) {
		l.t.Fatalf("the rescale has changed the topics from\n%v to\n%v", before, after)
	}
	l.startAll(dirs)
}

func undoWithSavepoint(l *life) {
	savepoint := filepath.Join(l.dir, "undo")
	dirs := l.stopAll()
	l.command("--save", savepoint)
	l.startAll(dirs)
	l.awaitOrders()
	dirs = l.stopAll()
	l.command("--restore", savepoint, "--yes")
	l.startAll(dirs)
}

func move(l *life) {
	savepoint := filepath.Join(l.dir, "move")
	dirs := l.stopAll()
	l.command("--save", savepoint, "--retire")
	l.connect(startLeat(l.t))
	l.command("--restore", savepoint, "--yes")
	l.startAll(dirs)
}

func startLeat(t *testing.T) string { return brokertest.Start(t, brokertest.InMemoryDisk()).Addr() }

func (l *life) connect(address string) {
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	l.must(err)
	l.t.Cleanup(c.Close)
	l.cluster = address
	l.client = c
}

// launch starts the program. The payment service recognizes it by its name. dir is "" for a new directory.
func (l *life) launch(name, dir string, arguments []string) *process {
	p := &process{dir: cmp.Or(dir, filepath.Join(l.dir, name)), address: brokertest.FreeAddress(l.t)}
	cmd := exec.Command(os.Args[0], append([]string{"--bootstrap", l.cluster, "--data-dir", p.dir, "--http", p.address, "--console", ""}, arguments...)...)
	version := fmt.Sprint(buildVariable, "=", l.build)
	if l.releaseJSON != "" {
		version = releaseVariable + "=" + l.releaseJSON
	}
	cmd.Env = append(os.Environ(), version, "DATABASE_URL="+l.database.URL, "PAYMENTS_URL="+l.ledger.url+"/"+name)
	p.Process = &procs.Process{Name: name, Log: filepath.Join(l.dir, name+".log"), Command: func() *exec.Cmd { return cmd }}
	l.must(p.Start())
	l.t.Cleanup(func() {
		p.Kill()
		if l.t.Failed() {
			log := p.output()
			l.t.Logf("the log of %s %v:\n%s", name, arguments, log[max(0, len(log)-4000):])
		}
	})
	return p
}

func (p *process) output() string {
	log, _ := os.ReadFile(p.Log) // if the log is unreadable, any check of its contents will fail
	return string(log)
}

func (l *life) start(dir string, arguments ...string) *process {
	p := l.launch(fmt.Sprint(l.started.Add(1)), dir, arguments)
	l.note(func() { l.processes = append(l.processes, p) })
	l.await("process "+p.Name+" answers", func() bool { return serves(l.t.Context(), p.address) })
	return p
}

// startAll starts up to two processes, which keeps a life cheap.
func (l *life) startAll(dirs []string) {
	for _, dir := range dirs[:min(len(dirs), 2)] {
		l.start(dir)
	}
}

// try runs the program to its end. Only a drain may call the payment service.
func (l *life) try(arguments ...string) (status int, p *process) {
	name := strings.TrimPrefix(arguments[0], "--")
	if name == "drain" {
		name = fmt.Sprint(l.started.Add(1))
	}
	p = l.launch(name, "", arguments)
	l.await(arguments[0]+" has ended", p.Died)
	return p.State().ExitCode(), p
}

func (l *life) command(arguments ...string) {
	if status, p := l.try(arguments...); status != 0 {
		l.t.Fatalf("%v has ended with %d: %s", arguments, status, p.LastWords())
	}
}

func (l *life) forget(p *process) {
	l.note(func() { l.processes = slices.DeleteFunc(l.processes, func(other *process) bool { return other == p }) })
}

func (l *life) kill(p *process) {
	p.Kill()
	l.forget(p)
	l.kills++
}

// stop ends a process cleanly or by a kill.
func (l *life) stop(p *process) {
	if l.IntN(2) == 0 {
		l.kill(p)
		return
	}
	l.terminate(p)
}

// terminate ends a process cleanly.
func (l *life) terminate(p *process) {
	status, err := p.Stop()
	l.forget(p)
	if err != nil || status != 0 {
		l.t.Fatalf("process %s has stopped with %d: %v: %s", p.Name, status, err, p.LastWords())
	}
}

// stopAll stops every process and returns their directories. It also ends their group sessions, rather than waiting
// for the timeout.
func (l *life) stopAll() (dirs []string) {
	for _, p := range slices.Clone(l.processes) {
		dirs = append(dirs, p.dir)
		l.stop(p)
	}
	l.await("the app has no members", func() bool {
		group, err := l.client.DescribeGroup(l.t.Context(), "tickets")
		l.must(err)
		for _, m := range group.Members {
			_, err := l.client.RemoveMember(l.t.Context(), "tickets", m.ID, "its session has ended")
			l.must(err)
		}
		return len(group.Members) == 0 && group.State != "PreparingRebalance"
	})
	return dirs
}

// ends returns the end offsets of all topics, except the progress topic and the cluster's internal topics.
func (l *life) ends() map[client.Partition]int64 {
	topics, err := l.client.Topics(l.t.Context())
	l.must(err)
	var partitions []client.Partition
	for name, topic := range topics {
		if name != plan.ProgressTopic("tickets") && !strings.HasPrefix(name, "__") {
			partitions = append(partitions, topic.All()...)
		}
	}
	ends, err := l.client.ListOffsets(l.t.Context(), partitions, client.LatestOffset, false)
	l.must(err)
	return ends
}

// awaitOrders waits until the shop has taken some more orders, so that the next step meets sagas that are under way.
func (l *life) awaitOrders() {
	count := func() (n int) { l.note(func() { n = len(l.orders) }); return n }
	want := count() + 6
	l.await("the shop takes orders", func() bool { return count() >= want })
}

// await waits for a condition, and fails the test if a process exits meanwhile.
func (l *life) await(what string, condition func() bool) {
	l.t.Helper()
	await.True(l.t, what, func() bool {
		for _, p := range l.processes {
			if p.Died() {
				l.t.Fatalf("process %s has ended: %s", p.Name, p.LastWords())
			}
		}
		return condition()
	})
}

func (l *life) anyAddress() (address string) {
	if l.balancer != nil {
		if ready := l.balancer.addresses(); len(ready) > 0 {
			return ready[rand.IntN(len(ready))]
		}
	}
	l.note(func() {
		if len(l.processes) > 0 {
			address = l.processes[rand.IntN(len(l.processes))].address
		}
	})
	return cmp.Or(address, "127.0.0.1:0")
}

func (l *life) note(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *life) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}
