package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/postgres"
	"github.com/leatlog/leat/topology/source/pgsource"
)

// TestRestoreAfterAllDisksAreLost runs the shop, a PostgreSQL job and librdkafka's transactions on five brokers. It destroys
// their disks under load, and follows docs/operations/backup.md to restore onto three nodes.
//
// The backup goes to a directory, or to a new prefix under LEAT_TEST_BACKUP_URL.
func TestRestoreAfterAllDisksAreLost(t *testing.T) {
	slow.Test(t)
	d := newDisaster(t)
	d.startBrokers("old", 5)
	d.mustRunLeat("topic", "create", transfers.Name, "--partitions", "5")
	load := d.newLoad()
	shop := d.start("")
	d.startJob()
	stopDatabase := load.keepChangingStock()
	stopClients := load.startClients()
	load.awaitProgress()
	safe := load.acknowledged()
	backups.Await(t, d.addresses[0])
	load.awaitProgress() // this work is usually lost

	for _, b := range d.brokers {
		b.Kill()
	}
	d.must(os.RemoveAll(filepath.Join(d.dir, "old")))
	stopClients()
	d.kill(shop) // the job keeps running, although the guide says to stop it
	d.mustRunLeat("backup", "list", d.backup)
	d.startBrokers("new", 3, "--restore", d.backup)
	d.await("the job has noticed the restore", d.job.Died)
	d.expectOutput(d.job, "restored from a backup while the process was running")

	before := d.otherSystems(load)
	d.expectRefusal(d.launch("unconfirmed", shop.dir, nil), `Sink "rows" (table "orders")`, `Entity "orders"`)
	d.expectRefusal(d.startJob(), `Source "stock" will load`, `Sink "stock-rows"`, `Sink "batch-rows"`)
	if after := d.otherSystems(load); after != before {
		t.Fatalf("the apps have changed other systems without a confirmation, from\n%s\nto\n%s", before, after)
	}

	d.startJob("--accept-lost-records")
	d.start(shop.dir, "--accept-lost-records")
	stopClients = load.startClients()
	load.awaitProgress()
	d.start("") // it needs no confirmation, and has no state
	load.awaitProgress()
	stopClients()
	stopDatabase()

	load.checkOrders(safe)
	load.checkTransfers(safe)
	d.awaitRows("the copy equals the stock", `SELECT id, amount FROM stock_copy ORDER BY id`, d.database.Query(t, `SELECT id, amount FROM stock ORDER BY id`))
	for _, p := range append([]*process{d.job}, d.processes...) {
		d.awaitNoProblems(p)
	}
	backups.Await(t, d.addresses[0])
	d.awaitHealthyCluster()
}

// transfers has the records that kcat writes. A record's value names its transaction.
var transfers = topology.NewTopic("transfers", serde.String, serde.String)

// jobVariable names the environment variable that makes the test binary run the job. Its value is the database's URL.
const jobVariable = "LEAT_CHILD_JOB"

// The job copies a table, and counts the records of each of kcat's transactions.
func init() {
	database := os.Getenv(jobVariable)
	if database == "" {
		return
	}
	type item struct{ Amount int64 }
	type row struct {
		ID     int64 `db:",key"`
		Amount int64
	}
	type batch struct {
		Name    string `db:",key"`
		Records int64
	}
	t := topology.New()
	t.TableFromSource("stock", pgsource.Table[int64, item](database, "stock")).
		ToSink("stock-rows", postgres.Upsert(database, "stock_copy", func(id int64, i item) row { return row{id, i.Amount} }))
	t.From(transfers).SelectKey(func(name string) string { return name }).Repartition("by-name").GroupByKey().Count("batches").
		ToSink("batch-rows", postgres.Upsert(database, "batches", func(name string, n int64) batch { return batch{name, n} }))
	program.Main("job", t, program.Configure(func(c *stream.Config) {
		c.Workers = 1
		c.SessionTimeout = 6 * time.Second
	}))
}

// disaster is a life on real broker processes.
type disaster struct {
	*life
	leat, backup string
	// addresses has the first five brokers' addresses. The restored brokers reuse the first three.
	addresses []string
	brokers   []*process
	// job is the job's newest process, and jobs counts its processes.
	job  *process
	jobs int
}

func newDisaster(t *testing.T) *disaster {
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("kcat is not installed (Debian package kcat)")
	}
	d := &disaster{life: &life{t: t, dir: t.TempDir()}}
	d.database = pgtest.NewPublisher(t, brokertest.FreeAddress(t))
	d.database.Query(t, `CREATE TABLE stock (id bigint PRIMARY KEY, amount bigint NOT NULL); CREATE TABLE stock_copy (LIKE stock INCLUDING ALL);
		CREATE TABLE batches (name text PRIMARY KEY, records bigint)`)
	d.leat = buildLeat(t)
	d.backup = filepath.Join(d.dir, "backup")
	if url := os.Getenv("LEAT_TEST_BACKUP_URL"); url != "" {
		d.backup = strings.TrimSuffix(url, "/") + "/" + rand.Text()
	}
	for range 5 {
		d.addresses = append(d.addresses, brokertest.FreeAddress(t))
	}
	d.cluster = strings.Join(d.addresses[:3], ",")
	return d
}

// buildLeat builds the leat command, and returns its path.
func buildLeat(t *testing.T) string {
	leat := filepath.Join(t.TempDir(), "leat")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-o", leat, "github.com/leatlog/leat").CombinedOutput(); err != nil {
		t.Fatalf("build leat: %v\n%s", err, out)
	}
	return leat
}

// spawn starts a program that serves HTTP at address, and prints its log if the test fails.
func (d *disaster) spawn(name, address string, cmd *exec.Cmd) *process {
	p := &process{address: address}
	p.Process = &procs.Process{Name: name, Log: filepath.Join(d.dir, name+".log"), Command: func() *exec.Cmd { return cmd }}
	d.must(p.Start())
	d.t.Cleanup(func() {
		p.Kill()
		if d.t.Failed() {
			log := p.output()
			d.t.Logf("the log of %s:\n%s", name, log[max(0, len(log)-4000):])
		}
	})
	return p
}

// startBrokers starts a cluster whose data directories are in the directory name, and waits until it is ready.
func (d *disaster) startBrokers(name string, nodes int, flags ...string) {
	var gossip []string
	for range nodes {
		gossip = append(gossip, brokertest.FreeAddress(d.t))
	}
	d.say("starting the %s cluster", name)
	d.brokers = nil
	for i := range nodes {
		id := fmt.Sprint(i + 1)
		admin := brokertest.FreeAddress(d.t)
		cmd := exec.Command(d.leat, "broker", "--data-dir", filepath.Join(d.dir, name, id), "--node-id", id, "--listen", d.addresses[i],
			"--admin", admin, "--gossip", gossip[i], "--join", strings.Join(gossip[:3], ","), "--backup", d.backup,
			"--set", "backup.interval.ms=2000", "--set", "group.initial.rebalance.delay.ms=0",
			"--set", "offsets.topic.num.partitions=5", "--set", "transaction.state.log.num.partitions=5")
		if i < 3 {
			cmd.Args = append(cmd.Args, "--bootstrap-expect", "3")
		}
		cmd.Args = append(cmd.Args, flags...)
		d.brokers = append(d.brokers, d.spawn(name+"-broker-"+id, admin, cmd))
	}
	for _, b := range d.brokers {
		d.await(b.Name+" is ready", func() bool {
			if b.Died() {
				d.t.Fatalf("%s has ended: %s", b.Name, b.LastWords())
			}
			status, _ := request(d.t.Context(), b.address, "GET /readyz", "", "")
			return status == http.StatusOK
		})
	}
	d.say("the %s cluster is ready", name)
}

func (d *disaster) say(format string, arguments ...any) {
	d.t.Helper()
	d.t.Log(time.Now().Format(time.TimeOnly), fmt.Sprintf(format, arguments...))
}

func (d *disaster) mustRunLeat(arguments ...string) string {
	d.t.Helper()
	cmd := exec.CommandContext(d.t.Context(), d.leat, arguments...)
	cmd.Env = append(os.Environ(), "KAFKA_BOOTSTRAP_SERVERS="+d.cluster)
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("leat %v: %v\n%s", arguments, err, out)
	}
	return string(out)
}

// startJob starts the job, always with the same state directory.
func (d *disaster) startJob(flags ...string) *process {
	d.jobs++
	d.say("starting the job with the flags %q", flags)
	address := brokertest.FreeAddress(d.t)
	cmd := exec.Command(os.Args[0], "--bootstrap", d.cluster, "--data-dir", filepath.Join(d.dir, "job"), "--http", address, "--console", "")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(os.Environ(), jobVariable+"="+d.database.URL)
	d.job = d.spawn(fmt.Sprint("job-", d.jobs), address, cmd)
	return d.job
}

func (d *disaster) expectOutput(p *process, texts ...string) {
	d.t.Helper()
	for _, text := range texts {
		if !strings.Contains(p.output(), text) {
			d.t.Fatalf("the output of %s lacks %s", p.Name, text)
		}
	}
}

// expectRefusal waits until a process has ended in order to ask for the confirmation.
func (d *disaster) expectRefusal(p *process, texts ...string) {
	d.t.Helper()
	await.True(d.t, p.Name+" has ended", p.Died)
	d.expectOutput(p, append(texts, "--accept-lost-records")...)
}

// otherSystems describes everything outside the cluster that the apps can change.
func (d *disaster) otherSystems(l *load) string {
	var lines []string
	for _, table := range []string{"orders", "batches", "stock_copy", "leat_positions"} {
		lines = append(lines, d.database.Query(d.t, `SELECT count(*), md5(string_agg(t::text, '' ORDER BY t::text)) FROM `+table+` t`))
	}
	slots := d.database.Query(d.t, `SELECT slot_name, confirmed_flush_lsn::text FROM pg_replication_slots WHERE NOT temporary`)
	return fmt.Sprintln(lines, slots, l.calls.Load())
}

func (d *disaster) awaitRows(what, query, want string) {
	d.t.Helper()
	var got string
	defer func() {
		if got != want {
			d.t.Logf("the database has\n%s\nwant\n%s", got, want)
		}
	}()
	d.await(what, func() bool {
		if d.job.Died() {
			d.t.Fatalf("the job has ended: %s", d.job.LastWords())
		}
		got = d.database.Query(d.t, query)
		return got == want
	})
}

// awaitNoProblems waits until a process reports nothing, except that it has set the newer events aside.
func (d *disaster) awaitNoProblems(p *process) {
	var answer string
	defer func() {
		if d.t.Failed() {
			d.t.Logf("the health of %s: %s", p.Name, answer)
		}
	}()
	d.await(p.Name+" has no problems", func() bool {
		var health report.Health
		_, answer = request(d.t.Context(), p.address, "GET /health", "", "")
		isHealthy := json.Unmarshal([]byte(answer), &health) == nil && health.State == stream.Running
		for _, problem := range health.Problems {
			if problem.Kind == "app-restarts" { // this problem would end by itself
				d.t.Fatalf("%s has counted a refusal as a crash", p.Name)
			}
			isHealthy = isHealthy && problem.Kind == "set-aside-events"
		}
		return isHealthy
	})
}

func (d *disaster) awaitHealthyCluster() {
	d.connect(d.addresses[0])
	var problems any
	defer func() {
		if d.t.Failed() {
			d.t.Logf("the cluster's problems: %+v", problems)
		}
	}()
	d.await("the cluster has no problems", func() bool {
		topics, err := d.client.Topics(d.t.Context())
		d.must(err)
		cluster, err := inspect.DescribeCluster(d.t.Context(), d.client, topics)
		d.must(err)
		problems = cluster.Problems()
		return len(cluster.Brokers) == len(d.brokers) && len(cluster.Problems()) == 0
	})
}
