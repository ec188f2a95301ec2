package postgres_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/postgres"
)

var numbers = topology.NewTopic("numbers", serde.Int64, serde.Int64)

// runApp is a process that inserts numbers with its name. The process "sleeper" suspends itself in its first transaction.
func runApp(name, bootstrap, url string) error {
	type row struct {
		N      int64
		Writer string
	}
	suspend := sync.OnceFunc(func() {
		woken := make(chan os.Signal, 1)
		signal.Notify(woken, syscall.SIGCONT)
		fmt.Println("suspending", os.Getpid())
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		<-woken
	})
	t := topology.New()
	t.From(numbers).ToSink("rows", postgres.Insert(url, "numbers", func(_, n int64) row {
		if name == "sleeper" {
			suspend()
		}
		if n%10 == 0 {
			time.Sleep(5 * time.Millisecond) // so that many kills hit a transaction
		}
		return row{n, name}
	}))
	plan, err := t.Build()
	if err != nil {
		return err
	}
	app, err := stream.New(plan, stream.Config{
		AppID: "app", InstanceID: name, Bootstrap: []string{bootstrap}, Workers: 1, SessionTimeout: time.Minute, Logger: zerolog.New(os.Stderr),
	})
	if err != nil {
		return err
	}
	return app.Run(context.Background())
}

// world is a broker, and a table without a unique key.
type world struct {
	t      *testing.T
	db     *server
	broker *brokertest.Broker
	client *client.Client
	input  *stream.Writer[int64, int64]
	sent   atomic.Int64
}

func newWorld(t *testing.T, partitions int32) *world {
	w := &world{t: t, db: database(t), broker: brokertest.Start(t, brokertest.InMemoryDisk())}
	w.db.Query(t, "CREATE TABLE numbers (n bigint, writer text)")
	var err error
	w.client, err = client.New(client.Config{Bootstrap: []string{w.broker.Addr()}})
	must(t, err)
	t.Cleanup(w.client.Close)
	must(t, w.client.CreateTopics(t.Context(), client.NewTopic{Name: numbers.Name, Partitions: partitions, Replication: -1}))
	w.input, err = stream.NewWriter(stream.Config{Bootstrap: []string{w.broker.Addr()}}, numbers)
	must(t, err)
	t.Cleanup(w.input.Close)
	return w
}

func (w *world) start(name string) *procs.Process {
	p := &procs.Process{Name: name, Log: filepath.Join(w.t.TempDir(), "log"), Command: func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], w.broker.Addr(), w.db.URL)
		cmd.Env = append(os.Environ(), "LEAT_CHILD_WRITER="+name)
		return cmd
	}}
	must(w.t, p.Start())
	w.t.Cleanup(func() {
		p.Kill()
		if w.t.Failed() {
			w.t.Logf("log of %s:\n%s", name, w.log(p))
		}
	})
	return p
}

func (w *world) log(p *procs.Process) string {
	text, err := os.ReadFile(p.Log)
	must(w.t, err)
	return string(text)
}

// send writes the next 20 numbers.
func (w *world) send() error {
	records := make([]*topology.Record[int64, int64], 20)
	for i := range records {
		n := w.sent.Add(1)
		records[i] = &topology.Record[int64, int64]{Key: n, Value: n}
	}
	return w.input.WriteRecords(w.t.Context(), records...)
}

func (w *world) awaitRows(condition string) {
	w.t.Helper()
	await.True(w.t, condition, func() bool {
		time.Sleep(100 * time.Millisecond) // each query reads the whole table
		return w.db.Query(w.t, "SELECT "+condition+" FROM numbers") == "[[t]]"
	})
}

func (w *world) expectEachNumberOnce() {
	w.t.Helper()
	w.awaitRows(fmt.Sprint("count(DISTINCT n) = ", w.sent.Load()))
	w.db.Expect(w.t, "SELECT count(*), min(n), max(n) FROM numbers", fmt.Sprintf("[[%d 1 %[1]d]]", w.sent.Load()))
}

// The first process is suspended while it holds the lock of the partition and has passed the check of the position.
func TestSuspendedProcessWritesNothing(t *testing.T) {
	slow.Test(t)
	w := newWorld(t, 1)
	must(t, w.send())
	sleeper := w.start("sleeper")
	await.True(t, "the process suspends itself", func() bool {
		_, rest, _ := strings.Cut(w.log(sleeper), "suspending ")
		pid, _, _ := strings.Cut(rest, "\n")
		status, _ := os.ReadFile("/proc/" + pid + "/status")
		return strings.Contains(string(status), "T (stopped)")
	})
	must(t, w.client.RemoveInstance(t.Context(), "app", "sleeper", "the test does not wait for the end of the session"))
	w.start("successor")
	w.expectEachNumberOnce()

	sleeper.Signal(syscall.SIGCONT)
	await.True(t, "the process notices that its write has failed, or that it has lost the partition", func() bool {
		group, err := w.client.DescribeGroup(t.Context(), "app")
		return (err == nil && len(group.Members) == 2) || strings.Contains(w.log(sleeper), "a sink has failed")
	})
	must(t, w.send())
	w.expectEachNumberOnce()
	w.db.Expect(t, "SELECT DISTINCT writer FROM numbers", "[[successor]]")
}

// TestEachRowOnceAfterKills kills the app, the broker and the database LEAT_KILLS times in all, at moments that LEAT_SEED chooses.
func TestEachRowOnceAfterKills(t *testing.T) {
	kills, _ := strconv.Atoi(os.Getenv("LEAT_KILLS"))
	if kills == 0 {
		t.Skip("set LEAT_KILLS, or run .ci/proof")
	}
	seed, _ := strconv.ParseUint(os.Getenv("LEAT_SEED"), 10, 64)
	random := rand.New(rand.NewPCG(seed, 0))
	w := newWorld(t, 3)
	app := w.start("app")
	load, stop := context.WithCancel(t.Context())
	loaded := make(chan error, 1)
	go func() {
		var err error
		for ; load.Err() == nil && err == nil; time.Sleep(10 * time.Millisecond) {
			err = w.send()
		}
		loaded <- err
	}()
	faults := []func(){
		func() { app.Kill(); must(t, app.Start()) },
		func() { w.broker.PowerCut(random.Uint64()); w.broker.Restart() },
		func() { w.db.Kill(t); w.db.Start(t) },
	}
	for i, fault := range random.Perm(kills) {
		if i == 0 || random.IntN(4) > 0 { // the other kills hit the recovery
			w.awaitRows(fmt.Sprint("max(n) > ", w.sent.Load()))
		}
		time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
		if app.Died() {
			t.Fatal("the app has ended by itself")
		}
		faults[fault%len(faults)]()
	}
	stop()
	must(t, <-loaded)
	must(t, w.send()) // duplicates of earlier numbers would arrive before these
	w.expectEachNumberOnce()
	t.Logf("seed %d: each of %d rows is there once after %d kills", seed, w.sent.Load(), kills)
}
