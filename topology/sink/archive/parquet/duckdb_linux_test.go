package parquet_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/archive"
	"github.com/leatlog/leat/topology/sink/archive/parquet"
)

func TestMain(m *testing.M) {
	name := os.Getenv("LEAT_CHILD_WRITER")
	if name == "" {
		os.Exit(m.Run())
	}
	if err := runApp(name, os.Args[1], os.Args[2]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

type order struct {
	N        int64            `json:"n"`
	Customer customer         `json:"customer"`
	Items    []item           `json:"items"`
	Grid     [][]int8         `json:"grid"`
	Counts   map[string]int32 `json:"counts"`
	Paid     *time.Time       `json:"paid"`
	Never    time.Time        `json:"never"`
	Even     bool             `json:"even"`
	Half     float64          `json:"half"`
	Large    uint64           `json:"large"`
	Huge     *big.Int         `json:"huge"`
	Raw      json.RawMessage  `json:"raw"`
	Bytes    []byte           `json:"bytes"`
	Props    map[string]any   `json:"props"`
	Day      date             `json:"day"`
	Unset    time.Time        `json:"unset,omitzero"`
	Window   serde.Window     `json:"window"`
}

type customer struct {
	Name    string   `json:"name"`
	Address *address `json:"address"`
}

type address struct {
	City string `json:"city"`
}

type item struct {
	Name  string `json:"name"`
	Price *int64 `json:"price"`
}

// newRecord returns the record with the number n. testdata/check.py has the same rules. Event times jump between three days.
func newRecord(n int64) *topology.Record[int64, *order] {
	at := time.Date(2026, 1, 1+int(n%3), 23, 59, 59, 0, time.UTC)
	o := &order{
		N: n, Customer: customer{Name: fmt.Sprint("Zoë ", n)}, Even: n%2 == 0, Half: float64(n) / 2, Large: math.MaxUint64,
		Huge: new(big.Int).Lsh(big.NewInt(n), 70), Raw: fmt.Appendf(nil, `{"n":%d}`, n),
		Day: date{at}, Window: serde.Window{Start: n, End: n + 1},
	}
	switch n % 4 {
	case 0:
		o.Items = []item{{Name: "a", Price: &n}, {Name: "b"}}
		o.Grid = [][]int8{{1, -2}, {}, nil, {3}}
		o.Counts = map[string]int32{"x": 1, "y": 0}
		o.Paid = new(at.Add(time.Duration(n) * time.Microsecond).In(time.FixedZone("", 3600)))
		o.Props = map[string]any{"list": []any{"a", true}, "none": nil}
		o.Bytes = []byte{0, 255}
		o.Customer.Address = &address{City: "Oslo"}
	case 1:
		o.Items = []item{}
		o.Counts = map[string]int32{}
	case 2:
		o = nil
	}
	return &topology.Record[int64, *order]{Key: n, Value: o, Time: at}
}

var orders = topology.NewTopic("orders", serde.Int64, serde.JSON[*order]())

func runApp(name, bootstrap, location string) error {
	t := topology.New()
	t.From(orders).ToSink("files", archive.To[int64, *order](location, parquet.Format(), archive.ByDate(), archive.MaxAge(300*time.Millisecond)))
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
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	return app.Run(ctx)
}

// world is a broker that receives orders all the time, and a location on S3.
type world struct {
	t        *testing.T
	location string
	bucket   bucket.Bucket
	broker   *brokertest.Broker
	client   *client.Client
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, location: os.Getenv("LEAT_TEST_BACKUP_URL") + "/" + rand.Text(), broker: brokertest.Start(t, brokertest.InMemoryDisk())}
	var err error
	w.bucket, err = bucket.Open(t.Context(), w.location)
	must(t, err)
	w.client, err = client.New(client.Config{Bootstrap: []string{w.broker.Addr()}})
	must(t, err)
	t.Cleanup(w.client.Close)
	must(t, w.client.CreateTopics(t.Context(), client.NewTopic{Name: orders.Name, Partitions: 3, Replication: -1}))
	return w
}

// produce writes records until you call stop, which returns their number.
func (w *world) produce() (stop func() int64) {
	input, err := stream.NewWriter(stream.Config{Bootstrap: []string{w.broker.Addr()}}, orders)
	must(w.t, err)
	w.t.Cleanup(input.Close)
	ctx, cancel := context.WithCancel(w.t.Context())
	ended := make(chan error, 1)
	var sent int64
	go func() {
		var err error
		for ; ctx.Err() == nil && err == nil; time.Sleep(50 * time.Millisecond) {
			var records []*topology.Record[int64, *order]
			for range 50 {
				records = append(records, newRecord(sent))
				sent++
			}
			err = input.WriteRecords(w.t.Context(), records...)
		}
		ended <- err
	}()
	return func() int64 {
		cancel()
		must(w.t, <-ended)
		return sent
	}
}

func (w *world) start(name string) *procs.Process {
	p := &procs.Process{Name: name, Log: filepath.Join(w.t.TempDir(), "log"), Command: func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], w.broker.Addr(), w.location)
		cmd.Env = append(os.Environ(), "LEAT_CHILD_WRITER="+name)
		return cmd
	}}
	must(w.t, p.Start())
	w.t.Cleanup(func() {
		p.Kill()
		if w.t.Failed() {
			w.t.Logf("%s: %s", name, p.LastWords())
		}
	})
	return p
}

// awaitFile waits until one more file appears. It watches only one date, so files for the others may still be unpublished.
func (w *world) awaitFile() {
	count := func() int {
		files, err := w.bucket.List(w.t.Context(), "date=2026-01-01/", "")
		must(w.t, err)
		return len(files)
	}
	before := count()
	await.True(w.t, "a file appears", func() bool { return count() > before })
}

// awaitDelivery waits until the sink has stored all records.
func (w *world) awaitDelivery() {
	ctx := w.t.Context()
	for _, topic := range []string{orders.Name, "app-files-sink"} {
		for number := range int32(3) {
			p := client.Partition{Topic: topic, Partition: number}
			await.True(w.t, fmt.Sprint("the app reaches the end of ", p), func() bool {
				end, err := w.client.ListOffset(ctx, p, client.LatestOffset)
				committed, _ := w.client.CommittedOffsets(ctx, "app", nil)
				return err == nil && committed[p].Offset >= end
			})
		}
	}
}

// The app is killed 20 times, and is then suspended until its successor has published files.
func TestDuckDBFindsEachRecordOnce(t *testing.T) {
	python := filepath.Join(thirdparty.Test(t), "duckdb", "bin", "python3")
	w := newWorld(t)
	stop := w.produce()
	app := w.start("first")
	for kill := range 20 {
		w.awaitFile()
		if kill%2 == 0 { // the other kills hit the publishing
			time.Sleep(mathrand.N(500 * time.Millisecond))
		}
		app.Kill()
		must(t, app.Start())
	}

	w.awaitFile()
	app.Signal(syscall.SIGSTOP)
	must(t, w.client.RemoveInstance(t.Context(), "app", "first", "the test does not wait for the end of the session"))
	successor := w.start("second")
	for range 6 {
		w.awaitFile()
	}
	app.Signal(syscall.SIGCONT)
	for range 6 {
		w.awaitFile()
	}

	sent := stop()
	w.awaitDelivery()
	for _, p := range []*procs.Process{app, successor} {
		if status, err := p.Stop(); status != 0 || err != nil {
			t.Fatalf("%s has ended with status %d, %v", p.Name, status, err)
		}
	}
	out, err := exec.CommandContext(t.Context(), python, "testdata/check.py", w.location, strconv.FormatInt(sent, 10)).CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
