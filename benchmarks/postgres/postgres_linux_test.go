package postgres

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/pgsource"
)

var (
	seconds = flag.Int("seconds", 20, "how long pgbench runs")
	backlog = flag.Int64("backlog", 1_000_000, "number of changes in the backlog, a multiple of 10")
	rows    = flag.Int64("rows", 5_000_000, "number of rows in the large transaction")
)

const (
	budgetMiB   = 256
	accounts    = 100_000 // at pgbench's scale 1
	appVariable = "LEAT_CHILD_APP"
)

func TestMain(m *testing.M) {
	if os.Getenv(appVariable) != "" && os.Args[1] == joinsArgument {
		runJoins(os.Args[2], os.Args[3:])
		return
	}
	if os.Getenv(appVariable) != "" {
		fmt.Println(runApp(os.Args[1], os.Args[2], os.Args[3], os.Args[4:]))
		os.Exit(1)
	}
	m.Run()
}

// runApp keeps some of pgbench's tables in stores.
func runApp(bootstrap, url, dir string, tables []string) error {
	type (
		account struct {
			Aid, Bid, Abalance int
			Filler             string
		}
		teller  struct{ Bid, Tbalance int }
		branch  struct{ Bbalance int }
		history struct {
			Tid, Bid, Aid, Delta int
			Mtime                time.Time
		}
	)
	t := topology.New()
	for _, name := range tables {
		switch name {
		case "accounts":
			t.TableFromSource(name, pgsource.Table[int, account](url, "pgbench_"+name))
		case "tellers":
			t.TableFromSource(name, pgsource.Table[int, teller](url, "pgbench_"+name))
		case "branches":
			t.TableFromSource(name, pgsource.Table[int, branch](url, "pgbench_"+name))
		case "history":
			t.TableFromSource(name, pgsource.Table[int, history](url, "pgbench_"+name))
		}
	}
	plan, err := t.Build()
	if err != nil {
		return err
	}
	app, err := stream.New(plan, stream.Config{
		AppID: "app", Bootstrap: []string{bootstrap}, StateDir: dir, MemoryBytes: budgetMiB << 20, TuneGC: true, Logger: zerolog.New(os.Stderr),
	})
	if err != nil {
		return err
	}
	return app.Run(context.Background())
}

// rig is a database with pgbench's tables, and a broker.
type rig struct {
	*testing.B
	db              *pgtest.Server
	port, bootstrap string
}

func newRig(b *testing.B) rig {
	address := brokertest.FreeAddress(b)
	r := rig{B: b, db: pgtest.NewPublisher(b, address), bootstrap: brokertest.Start(b, brokertest.Dir(b.TempDir())).Addr()}
	_, r.port, _ = net.SplitHostPort(address)
	r.must(r.db.Command("pgbench", "-i", r.db.URL).Run())
	r.db.Query(b, `ALTER TABLE pgbench_history ADD id serial PRIMARY KEY`)
	b.ReportMetric(0, "ns/op")
	return r
}

func (r rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r rig) await(query string) {
	r.Helper()
	await.True(r, query, func() bool { return r.db.Query(r, "SELECT pg_sleep(0.2); "+query) == "[[t]]" })
}

// connector is a process that copies changes to topics.
type connector struct {
	procs.Process
	cmd     *exec.Cmd
	peakMiB float64
}

func (r rig) start(name string, line ...string) *connector {
	c := new(connector)
	c.Process = procs.Process{Name: name, Log: filepath.Join(r.TempDir(), "log"), Command: func() *exec.Cmd {
		c.cmd = exec.Command(line[0], line[1:]...)
		c.cmd.Env = append(os.Environ(), appVariable+"=1")
		return c.cmd
	}}
	r.must(c.Start())
	r.Cleanup(c.Kill)
	return c
}

func (r rig) startLeat(tables ...string) *connector {
	url := r.db.URL + " host=127.0.0.1" // Debezium can't use the Unix socket either
	return r.start("leat", append([]string{os.Args[0], r.bootstrap, url, r.TempDir()}, tables...)...)
}

// startDebezium tunes Debezium for throughput: large batches, JSON without schemas, and no transactions.
func (r rig) startDebezium(jars string) *connector {
	dir := r.TempDir()
	worker, settings := filepath.Join(dir, "worker.properties"), filepath.Join(dir, "connector.properties")
	r.must(os.WriteFile(worker, fmt.Appendf(nil, `
		bootstrap.servers=%s
		listeners=http://%s
		offset.storage.file.filename=%s/offsets
		plugin.discovery=service_load
		key.converter=org.apache.kafka.connect.json.JsonConverter
		key.converter.schemas.enable=false
		value.converter=org.apache.kafka.connect.json.JsonConverter
		value.converter.schemas.enable=false
		producer.batch.size=524288
		producer.linger.ms=20
		producer.compression.type=lz4`, r.bootstrap, brokertest.FreeAddress(r), dir), 0o600))
	r.must(os.WriteFile(settings, []byte(`
		name=debezium
		connector.class=io.debezium.connector.postgresql.PostgresConnector
		plugin.name=pgoutput
		table.include.list=public.pgbench_accounts
		publication.autocreate.mode=filtered
		topic.prefix=debezium
		topic.creation.default.partitions=1
		topic.creation.default.replication.factor=-1
		max.batch.size=8192
		max.queue.size=32768
		poll.interval.ms=20
		database.hostname=127.0.0.1
		database.user=postgres
		database.dbname=postgres
		database.port=`+r.port), 0o600))
	return r.start("debezium", "java", "-Xmx2g", "-XX:+UseParallelGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", filepath.Join(jars, "*"), "org.apache.kafka.connect.cli.ConnectStandalone", worker, settings)
}

func (r rig) cpuSeconds(c *connector) float64 {
	times, err := (&process.Process{Pid: int32(c.cmd.Process.Pid)}).Times()
	r.must(err)
	return times.User + times.System
}

var anonymousMemory = regexp.MustCompile(`RssAnon:\s*(\d+)`)

// watchMemory samples the connector's memory until ctx or the process ends. Like the other memory benchmarks, it leaves out the
// page cache, through which stores read their files.
func (c *connector) watchMemory(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.cmd.Process.Pid))
		match := anonymousMemory.FindSubmatch(status)
		if err != nil || match == nil {
			return
		}
		kib, _ := strconv.ParseFloat(string(match[1]), 64) // it consists of digits
		c.peakMiB = max(c.peakMiB, kib/1024)
	}
}

// measure reports a connector's wall time, CPU time and peak memory until work returns.
func (r rig) measure(c *connector, work func()) time.Duration {
	ctx, stop := context.WithCancel(r.Context())
	var watching sync.WaitGroup
	watching.Go(func() { c.watchMemory(ctx) })
	cpu := r.cpuSeconds(c)
	began := time.Now()
	work()
	elapsed := time.Since(began)
	stop()
	watching.Wait()
	r.ReportMetric(elapsed.Seconds(), c.Name+"-wall-s")
	r.ReportMetric(r.cpuSeconds(c)-cpu, c.Name+"-cpu-s")
	r.ReportMetric(c.peakMiB, c.Name+"-peak-MiB")
	r.Logf("%s: %v, %.1f s of CPU, %.0f MiB", c.Name, elapsed, r.cpuSeconds(c)-cpu, c.peakMiB) // a failed benchmark prints no metrics
	return elapsed
}

// counter counts the committed records that a connector has written to a topic.
type counter struct {
	writer  *connector
	topic   string
	records atomic.Int64
}

func (r rig) count(writer *connector, topic string) *counter {
	c := &counter{writer: writer, topic: topic}
	ctx := r.Context()
	var reading sync.WaitGroup
	r.Cleanup(reading.Wait)
	reading.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) { // the topic may not exist yet
			c.records.Store(0)
			for _, err := range stream.Read(ctx, stream.Config{Bootstrap: []string{r.bootstrap}}, topology.NewTopic(topic, serde.Bytes, serde.Bytes)) {
				if err != nil {
					break
				}
				c.records.Add(1)
			}
		}
	})
	return c
}

func (r rig) awaitRecords(c *counter, want int64) {
	for began := time.Now(); c.records.Load() < want; time.Sleep(5 * time.Millisecond) {
		if c.writer.Died() || time.Since(began) > 10*time.Minute {
			r.Fatalf("%s has written %d of %d records: %s", c.writer.Name, c.records.Load(), want, c.writer.LastWords())
		}
	}
}

// awaitProcessed waits until the app has applied the counted records to its store.
func (r rig) awaitProcessed(c *counter) {
	cluster, err := client.New(client.Config{Bootstrap: []string{r.bootstrap}})
	r.must(err)
	defer cluster.Close()
	partition := client.Partition{Topic: c.topic}
	ends, err := cluster.ListOffsets(r.Context(), []client.Partition{partition}, client.LatestOffset, false)
	r.must(err)
	for ; !c.writer.Died(); time.Sleep(100 * time.Millisecond) {
		offsets, err := cluster.CommittedSoFar(r.Context(), "app", []client.Partition{partition})
		r.must(err)
		if offsets[partition].Offset >= ends[partition]-1 { // the last offset is a commit marker
			return
		}
	}
	r.Fatal("the app has ended: ", c.writer.LastWords())
}

// BenchmarkPgbench follows all four tables while pgbench runs at full speed, and measures how far behind the source is at the end.
func BenchmarkPgbench(b *testing.B) {
	r := newRig(b)
	app := r.startLeat("accounts", "tellers", "branches", "history")
	snapshots := map[*counter]int64{}
	for table, size := range map[string]int64{"accounts": accounts, "tellers": 10, "branches": 1, "history": 0} {
		c := r.count(app, "app-"+table+"-source")
		r.awaitRecords(c, size)
		snapshots[c] = size
	}
	r.await(`SELECT count(*) = 1 AND bool_and(state = 'streaming') FROM pg_stat_replication`)
	r.measure(app, func() {
		r.must(r.db.Command("pgbench", "-n", "-c4", "-Mprepared", fmt.Sprint("-T", *seconds), r.db.URL).Run())
		ended := time.Now()
		transactions, err := strconv.ParseInt(strings.Trim(r.db.Query(b, `SELECT count(*) FROM pgbench_history`), "[]"), 10, 64)
		r.must(err)
		for c, size := range snapshots {
			r.awaitRecords(c, size+transactions)
		}
		lag := time.Since(ended)
		b.ReportMetric(float64(transactions)/float64(*seconds), "transactions/s")
		b.ReportMetric(lag.Seconds(), "lag-s")
		if lag > 2*time.Second {
			b.Errorf("the source was %v behind after %d transactions", lag, transactions)
		}
	})
}

// BenchmarkBacklog lets Leat and Debezium work off the same WAL, one after the other. The clock starts at the first record, so
// the JVM's startup doesn't count.
func BenchmarkBacklog(b *testing.B) {
	jars := thirdparty.DebeziumJars(b)
	r := newRig(b)
	leat := r.count(r.startLeat("accounts"), "app-accounts-source")
	debezium := r.count(r.startDebezium(jars), "debezium.public.pgbench_accounts")
	r.awaitRecords(leat, accounts)
	r.awaitRecords(debezium, accounts)
	r.await(`SELECT count(*) = 2 FROM pg_stat_replication WHERE state = 'streaming'`)
	leat.writer.Kill()
	debezium.writer.Signal(syscall.SIGTERM) // so that it stores its offsets
	<-debezium.writer.Ended()
	r.db.Query(b, fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP
			UPDATE pgbench_accounts SET abalance = i WHERE aid BETWEEN i * 10 %% %d + 1 AND i * 10 %% %[2]d + 10; COMMIT;
		END LOOP; END $$`, *backlog/10, accounts))
	workOff := func(c *counter) time.Duration {
		r.must(c.writer.Start())
		defer c.writer.Kill()
		r.awaitRecords(c, accounts+1)
		return r.measure(c.writer, func() { r.awaitRecords(c, accounts+*backlog) })
	}
	if ours, theirs := workOff(leat), workOff(debezium); ours > theirs {
		b.Errorf("Leat took %v, and Debezium only %v", ours, theirs)
	}
}

// BenchmarkLargeTransaction checks the app's resident memory while one transaction passes through the topic into a store.
func BenchmarkLargeTransaction(b *testing.B) {
	r := newRig(b)
	app := r.startLeat("accounts")
	c := r.count(app, "app-accounts-source")
	r.awaitRecords(c, accounts)
	r.db.Query(b, fmt.Sprintf(`INSERT INTO pgbench_accounts SELECT n + %d, 1, n, md5(n::text) FROM generate_series(1, %d) n`, accounts, *rows))
	r.measure(app, func() {
		r.awaitRecords(c, accounts+*rows)
		r.awaitProcessed(c)
	})
	if app.peakMiB > budgetMiB {
		b.Errorf("the app needed %.0f MiB, with a budget of %d MiB", app.peakMiB, budgetMiB)
	}
}
