package longevity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// TestSteadyLoad runs the broker and the apps as processes for the time in LEAT_DURATION, which should be an hour or more. Keys, series and
// clients come and go all the time, and topics keep two minutes. So all that the processes use must level off, apart from the events.
func TestSteadyLoad(t *testing.T) {
	duration, err := time.ParseDuration(os.Getenv("LEAT_DURATION"))
	if err != nil || duration < time.Minute {
		t.Skip("this test is very slow: set LEAT_DURATION=1h to run it")
	}
	s := startSteady(t)
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	var load sync.WaitGroup
	defer func() { cancel(); load.Wait() }()
	for _, part := range []struct {
		every time.Duration
		step  func(ctx context.Context, round int) error
	}{{100 * time.Millisecond, s.placeOrders}, {100 * time.Millisecond, s.deposit}, {5 * time.Second, s.scrape}, {10 * time.Second, s.readResults}} {
		load.Go(func() {
			for round, ticks := 0, time.Tick(part.every); ctx.Err() == nil; round++ {
				if err := part.step(ctx, round); err != nil && ctx.Err() == nil {
					t.Error(err)
					cancel()
				}
				<-ticks
			}
		})
	}
	figures := map[string][]float64{}
	for ticks := time.Tick(10 * time.Second); ctx.Err() == nil; <-ticks {
		for name, value := range s.measure(t) {
			figures[name] = append(figures[name], value)
		}
	}
	if !t.Failed() {
		checkLevels(t, figures)
	}
}

// growsWithEvents has the figures that must grow.
var growsWithEvents = []string{"disk of topic accounts-events", "disk of service"}

// checkLevels compares the last sixth of each measurement with its middle third. The first third is a warm-up, during
// which windows fill and rollup series start to expire. Many measurements follow a sawtooth pattern, so it compares
// medians.
func checkLevels(t *testing.T, figures map[string][]float64) {
	for _, name := range slices.Sorted(maps.Keys(figures)) {
		var medians []float64
		for part := range slices.Chunk(figures[name], (len(figures[name])+5)/6) {
			medians = append(medians, slices.Sorted(slices.Values(part))[len(part)/2])
		}
		t.Logf("%-56s %8.1f", name, medians)
		n := len(medians)
		slack := 2.0
		if strings.HasSuffix(name, "_fds") || strings.HasSuffix(name, "_goroutines") { // clients close idle connections, and open them again
			slack = 10
		}
		if before, last := max(medians[n-4], medians[n-3]), medians[n-1]; last > 1.1*before+slack && !slices.Contains(growsWithEvents, name) {
			t.Errorf("%s has grown from %.1f to %.1f", name, before, last)
		} else if strings.HasSuffix(name, "resident_memory") && last > budget {
			t.Errorf("%s is %.1f MiB, which is above the budget", name, last)
		}
	}
}

// budget is the memory of each process in MiB. A new service keeps its events in memory until they fill their share of the budget, and then
// spills one store after the other. That would take many hours here. So the service has a small budget, and begins with a history of
// so many deposits that it is full.
const (
	budget          = 160
	budgetOfService = 48
	history         = 256_000
)

// steady is the cluster of TestSteadyLoad.
type steady struct {
	dir       string
	config    stream.Config
	processes map[string]*procs.Process // by the address of their metrics
	service   *exec.Cmd
	receiver  string
	orders    *stream.Writer[string, Order]
	payments  *stream.Writer[string, string]
	customers *stream.Writer[string, string]
	accounts  *eventsource.Client[Account]
}

func startSteady(t *testing.T) *steady {
	s := &steady{dir: t.TempDir(), processes: map[string]*procs.Process{}, receiver: brokertest.FreeAddress(t)}
	leat, bootstrap := filepath.Join(t.TempDir(), "leat"), brokertest.FreeAddress(t)
	if output, err := exec.Command("go", "build", "-o", leat, "github.com/leatlog/leat").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	start := func(name, path, httpOption, readyPath string, arguments ...string) {
		address := brokertest.FreeAddress(t)
		p := &procs.Process{Name: name, Log: filepath.Join(t.TempDir(), name+".log"), Command: func() *exec.Cmd {
			cmd := exec.Command(path, append(arguments, httpOption, address, "--data-dir", filepath.Join(s.dir, name))...)
			limit := budget
			if name == "service" {
				limit = budgetOfService
				s.service = cmd
			}
			cmd.Env = append(os.Environ(), "LEAT_CHILD_APP="+name, fmt.Sprintf("GOMEMLIMIT=%dMiB", limit))
			return cmd
		}}
		must(t, p.Start())
		t.Cleanup(func() {
			p.Kill()
			log, _ := os.ReadFile(p.Log)
			warnings := regexp.MustCompile(`.*"level":"(warn|error)".*`).FindAll(log, 20)
			t.Logf("the first warnings of the %s: %s", name, warnings)
		})
		await.True(t, name+" is ready", func() bool { _, err := get(address + readyPath); return err == nil })
		s.processes[address] = p
	}
	start("broker", leat, "--admin", "/readyz", "broker", "--listen", bootstrap, "--set", "log.retention.check.interval.ms=10000",
		"--set", "producer.id.expiration.ms=120000", "--set", "offsets.retention.minutes=2", "--set", "offsets.retention.check.interval.ms=10000")
	start("job", os.Args[0], "--http", "/readyz", "--bootstrap", bootstrap, "--console=")
	start("service", os.Args[0], "--http", "/readyz", "--bootstrap", bootstrap, "--console=")
	start("rollup", leat, "--http", "/readyz", "rollup", writeRules(t, s.receiver, "2m", "{max_delay: 5m}"), "--bootstrap", bootstrap, "--console=")

	s.config = stream.Config{Bootstrap: []string{bootstrap}}
	s.orders = newWriter(t, s.config, orders)
	s.payments = newWriter(t, s.config, payments)
	s.customers = newWriter(t, s.config, customers)
	s.accounts = newAccounts(time.Minute).Client(s.config, nil)
	t.Cleanup(s.accounts.Close)
	must(t, s.deposit(t.Context(), 0)) // the broker has its internal topics afterwards
	s.shortenRetention(t)
	s.writeHistory(t)
	return s
}

func (s *steady) writeHistory(t *testing.T) {
	const callers = 1000
	var deposits sync.WaitGroup
	for caller := range callers {
		deposits.Go(func() {
			for range history / callers {
				if _, err := s.accounts.Send(t.Context(), strconv.Itoa(caller%100), Deposit{Cents: 1}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	deposits.Wait()
}

// shortenRetention lets each topic do in minutes what takes days with its defaults.
func (s *steady) shortenRetention(t *testing.T) {
	c, err := client.New(client.Config{Bootstrap: s.config.Bootstrap})
	must(t, err)
	defer c.Close()
	topics, err := client.Admin(c).ListTopicsWithInternal(t.Context())
	must(t, err)
	for name := range topics {
		settings := map[string]string{"segment.ms": "60000", "delete.retention.ms": "60000", "min.compaction.lag.ms": "0"}
		if slices.Contains([]string{"orders", "payments", "reports", "accounts-commands", "accounts-replies"}, name) {
			settings["retention.ms"] = "120000"
		}
		if name != "__cluster_metadata" && name != "accounts-events" {
			must(t, c.AlterConfigs(t.Context(), client.TopicResource(name), settings))
		}
	}
}

// placeOrders writes 50 orders, most of which are paid. Every ten seconds, a tenth of the 1,000 customers are replaced.
func (s *steady) placeOrders(ctx context.Context, round int) error {
	var placed []*topology.Record[string, Order]
	var paid []*topology.Record[string, string]
	now := time.Now()
	for i := range 50 {
		id := fmt.Sprint(round, "-", i)
		placed = append(placed, &topology.Record[string, Order]{Key: id, Value: Order{strconv.Itoa(round + rand.IntN(1000) - 1000), 1 + rand.Int64N(10000)}, Time: now})
		if i%10 != 0 {
			paid = append(paid, &topology.Record[string, string]{Key: id, Value: "card", Time: now})
		}
	}
	for i := -1000; i < 0 && round == 0; i++ {
		if err := s.customers.WriteRecords(ctx, &topology.Record[string, string]{Key: strconv.Itoa(i), Value: "first city", Time: now}); err != nil {
			return err
		}
	}
	var writes sync.WaitGroup
	errs := make([]error, 4)
	writes.Go(func() { errs[0] = s.orders.WriteRecords(ctx, placed...) })
	writes.Go(func() { errs[1] = s.payments.WriteRecords(ctx, paid...) })
	writes.Go(func() { errs[2] = s.customers.Write(ctx, strconv.Itoa(round), fmt.Sprint("city ", round%50)) })
	writes.Go(func() { errs[3] = s.customers.Delete(ctx, strconv.Itoa(round-1100)) })
	writes.Wait()
	return errors.Join(errs...)
}

// deposit uses ten of 100 accounts. An entity keeps its keys forever, so the keys don't change.
//
// The service's heap grows until its newest events move to disk, and then drops by a third. checkLevels needs at least
// one such cycle in each sixth of the run. With one account per round, a cycle would take half an hour.
func (s *steady) deposit(ctx context.Context, round int) error {
	const accountsPerRound = 10
	var callers sync.WaitGroup
	errs := make([]error, accountsPerRound)
	for i := range accountsPerRound {
		callers.Go(func() { errs[i] = s.useAccount(ctx, strconv.Itoa((round*accountsPerRound+i)%100)) })
	}
	callers.Wait()
	return errors.Join(errs...)
}

// useAccount sends two commands to an account, and reads its state.
func (s *steady) useAccount(ctx context.Context, key string) error {
	for _, term := range []time.Duration{0, 5 * time.Second} {
		if _, err := s.accounts.Send(ctx, key, Deposit{1, term}); err != nil {
			return err
		}
	}
	_, _, err := s.accounts.State(ctx, key)
	return err
}

// scrape sends 10,000 series of 100 pods, one of which is replaced in each round.
func (s *steady) scrape(ctx context.Context, round int) error {
	var batch sink.Batch[string, rollup.Sample]
	now := time.Now()
	for pod := round; pod < round+100; pod++ {
		for i := range 100 {
			labels := rollup.NewLabels([]string{"requests_total", "queue_length"}[i%2],
				map[string]string{"job": strconv.Itoa(pod % 10), "pod": strconv.Itoa(pod), "route": strconv.Itoa(i)})
			sample := rollup.Sample{Labels: labels, Time: now, Value: float64(round + 100 - pod), Stale: pod == round}
			batch.Records = append(batch.Records, sink.Record[string, rollup.Sample]{Value: sample})
		}
	}
	return metrics.RemoteWrite("http://"+s.receiver+"/api/v1/write").Write(ctx, batch)
}

// readResults checks that the apps still work, with new clients. So it also brings connections and producers that end.
func (s *steady) readResults(ctx context.Context, round int) error {
	accounts := newAccounts(time.Minute).Client(s.config, nil)
	defer accounts.Close()
	if _, err := accounts.Send(ctx, "0", Deposit{Cents: 1}); err != nil || round < 30 {
		return err
	}
	return errors.Join(hasRecent(ctx, s.config, reports, time.Minute), hasRecent(ctx, s.config, results, 3*time.Minute))
}

func hasRecent[V any](ctx context.Context, config stream.Config, topic topology.Topic[string, V], age time.Duration) error {
	for _, err := range stream.Read(ctx, config, topic, stream.Since(time.Now().Add(-age)), stream.UntilEnd()) {
		return err
	}
	return fmt.Errorf("topic %s has no result of the last %v", topic.Name, age)
}

var figureOfMetrics = regexp.MustCompile(`(?m)^(go_goroutines|process_open_fds|process_resident_memory_bytes|go_memstats_next_gc_bytes) (\S+)$`)

// measure returns what each process and each topic uses. Sizes are in MiB.
func (s *steady) measure(t *testing.T) map[string]float64 {
	figures := map[string]float64{}
	for address, p := range s.processes {
		page, err := get(address + "/metrics")
		if err != nil {
			t.Fatalf("%s: %v: %s", p.Name, err, p.LastWords())
		}
		for _, match := range figureOfMetrics.FindAllStringSubmatch(page, -1) {
			value, _ := strconv.ParseFloat(match[2], 64)
			if name, isSize := strings.CutSuffix(match[1], "_bytes"); isSize {
				figures[p.Name+" "+name] = value / (1 << 20)
			} else {
				figures[p.Name+" "+name] = value
			}
		}
		figures[p.Name+" lines of metrics"] = float64(strings.Count(page, "\n"))
	}
	partition := regexp.MustCompile(`^broker/(?:[^/]+/)*?([^/]+)-\d+/`)
	_ = filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() { // files are deleted meanwhile
			return nil
		}
		path = strings.TrimPrefix(path, s.dir+"/")
		name, _, _ := strings.Cut(path, "/")
		if match := partition.FindStringSubmatch(path); match != nil {
			name = "topic " + match[1]
		}
		if info, err := entry.Info(); err == nil {
			figures["disk of "+name] += float64(info.Sys().(*syscall.Stat_t).Blocks) * 512 / (1 << 20)
		}
		return nil
	})
	return figures
}

func get(address string) (string, error) {
	response, err := http.Get("http://" + address)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}
