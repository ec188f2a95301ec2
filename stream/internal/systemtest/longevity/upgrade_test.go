package longevity

import (
	"archive/zip"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/rollup/rules"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

var release = flag.String("release", "", "write the data of this version, such as 0.3, to testdata")

// The data must not expire, however late it is opened.
const forever = 100 * 365 * 24 * time.Hour

var noon = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)

// TestUpgrade continues with the data of the previous release. Each archive has the data directories of the broker and the
// apps, and a savepoint of each app. The apps were stopped in the middle of their input, with something in each store.
//
// 0.2-after-0.1.zip has the data of 0.1 after 0.2 has run each app for a few seconds without new input, and has then saved
// it. So it contains what 0.2 leaves unconverted, such as the rollup's cells.
func TestUpgrade(t *testing.T) {
	slow.Extra(t)
	upgrade{dir: "testdata", apps: apps, begin: (*site).begin, finish: (*site).finish}.test(t)
}

// upgrade is a test whose first half is run by a release, which leaves its data in dir.
type upgrade struct {
	dir           string
	apps          []string
	begin, finish func(*site)
}

func (u upgrade) test(t *testing.T) {
	if *release != "" {
		u.writeData(t, filepath.Join(u.dir, *release+".zip"))
	}
	files, _ := filepath.Glob(filepath.Join(u.dir, "*.zip"))
	if len(files) == 0 {
		t.Fatalf("%s has no data of a release", u.dir)
	}
	for _, file := range files {
		t.Run(filepath.Base(file)+"/directories", func(t *testing.T) {
			t.Parallel()
			u.finish(newSite(t, extract(t, file)))
		})
		t.Run(filepath.Base(file)+"/changelogs", func(t *testing.T) {
			t.Parallel()
			dir := extract(t, file)
			must(t, os.RemoveAll(filepath.Join(dir, "apps")))
			u.finish(newSite(t, dir))
		})
		t.Run(filepath.Base(file)+"/savepoints", func(t *testing.T) {
			t.Parallel()
			dir := extract(t, file)
			s := newSite(t, t.TempDir())
			for _, app := range u.apps {
				must(t, s.command(t.Context(), app, "--restore", filepath.Join(dir, "savepoints", app), "--yes"))
			}
			if slices.Contains(u.apps, "service") {
				s.expectProtectedEvents()
			}
			u.finish(s)
		})
	}
}

func extract(t *testing.T, file string) (dir string) {
	archive, err := zip.OpenReader(file)
	must(t, err)
	defer archive.Close()
	dir = t.TempDir()
	must(t, os.CopyFS(dir, archive))
	return dir
}

func (u upgrade) writeData(t *testing.T, file string) {
	dir := t.TempDir()
	s := newSite(t, dir)
	u.begin(s)
	for _, app := range u.apps {
		must(t, s.command(t.Context(), app, "--save", filepath.Join(dir, "savepoints", app)))
	}
	s.broker.Stop()
	out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644) // never overwrite a release's data
	must(t, err)
	archive := zip.NewWriter(out)
	must(t, archive.AddFS(os.DirFS(dir)))
	must(t, archive.Close())
	must(t, out.Close())
}

var apps = []string{"job", "service", "rollup"}

// site is a broker with the apps.
type site struct {
	t             *testing.T
	dir, receiver string
	broker        *brokertest.Broker
	config        stream.Config
}

func newSite(t *testing.T, dir string) *site {
	b := brokertest.Start(t, brokertest.Dir(filepath.Join(dir, "broker")), brokertest.Set("log.retention.ms", "-1"),
		brokertest.Set("offsets.retention.minutes", fmt.Sprint(int(forever.Minutes()))),
		brokertest.Set("offsets.topic.num.partitions", "2"), brokertest.Set("transaction.state.log.num.partitions", "2"))
	// A program names its state directory after the broker's address, which was different when the data was written.
	recorded, err := filepath.Glob(filepath.Join(dir, "apps", "*", "cluster-*"))
	must(t, err)
	for _, path := range recorded {
		must(t, os.Rename(path, filepath.Join(filepath.Dir(path), "cluster-"+strings.ReplaceAll(b.Addr(), ":", "_"))))
	}
	return &site{t, dir, brokertest.FreeAddress(t), b, stream.Config{Bootstrap: []string{b.Addr()}}}
}

func (s *site) command(ctx context.Context, app string, arguments ...string) error {
	var p *program.Program
	switch app {
	case "job":
		p = program.New(app, job())
	case "joins":
		p = program.New(app, joins())
	case "service":
		p = program.New(app, service(newAccounts(forever)))
	default:
		file, err := rules.Load(writeRules(s.t, s.receiver, forever.String(), "{grace: 100ms, silence: 2s}"), os.Getenv)
		if err != nil {
			return err
		}
		p = file.Program()
	}
	p.Args = append([]string{"--bootstrap", s.broker.Addr(), "--data-dir", filepath.Join(s.dir, "apps", app), "--http=", "--console="}, arguments...)
	p.Stdout = io.Discard
	p.Stderr = s.t.Output()
	return p.Run(ctx)
}

// start starts the apps, and returns the function that stops them.
func (s *site) start(apps ...string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	for _, app := range apps {
		running.Go(func() {
			if err := s.command(ctx, app); err != nil {
				s.t.Errorf("%s: %v", app, err)
			}
		})
	}
	return func() { cancel(); running.Wait() }
}

// begin writes the first half of the input, and waits until the apps have processed it.
func (s *site) begin() {
	defer s.start(apps...)()
	s.awaitResults(10, 90, `job:requests_total:total1m{job="api"} 60: 100`)
	write(s, customers, 0, "ann", "Oslo")
	write(s, customers, 0, "bob", "Rome")
	write(s, orders, 40, "1", Order{"ann", 100})
	write(s, orders, 45, "2", Order{"bob", 20})
	write(s, orders, 50, "3", Order{"ann", 3})
	write(s, payments, 50, "1", "card")
	s.awaitReports("1 paid 100", "ann spent 100", "ann spent 103", "bob spent 20")
	s.deposit("first", Deposit{Cents: 5, Term: forever}, 1, 5)
	s.deposit("second", Deposit{Cents: 7}, 2, 12)
}

// finish writes the rest of the input. Each result needs the state from the first half.
func (s *site) finish() {
	write(s, orders, 52, "3", Order{"ann", 3}) // a duplicate
	write(s, payments, 53, "2", "card")
	write(s, orders, 55, "4", Order{"ann", 4000})
	for _, key := range []string{"a", "b", "c", "d"} { // time passes in all partitions
		write(s, customers, 130, key, "Bern")
		write(s, payments, 130, key, "card")
		write(s, orders, 130, "late "+key, Order{key, 1})
	}
	defer s.start(apps...)()
	s.awaitReports("2 paid 20", "ann spent 4103", "ann visit 3", "bob visit 1", "Oslo minute 4103", "Rome minute 20", "1 reminded 100", "3 reminded 3")

	s.finishDeposits()
	s.expectProtectedEvents()

	s.awaitResults(100, 130, `job:requests_total:total1m{job="api"} 120: 220`, `job:requests_total:total2m{job="api"} 120: 220`,
		`gauges:queue_length:max1m{job="api"} 120: 930`)
}

func (s *site) expectProtectedEvents() {
	if err := s.client().DeleteTopics(s.t.Context(), "accounts-events"); !strings.Contains(fmt.Sprint(err), "is protected") {
		s.t.Fatalf("delete the events: got %v", err)
	}
}

func (s *site) finishDeposits() {
	t := s.t
	s.deposit("second", Deposit{Cents: 7}, 2, 12) // a retry
	s.deposit("third", Deposit{Cents: 30}, 3, 42)
	accounts := newAccounts(forever).Client(s.config, nil)
	defer accounts.Close()
	if account, _, err := accounts.StateAt(t.Context(), "ann", 1); err != nil || account.Balance != 5 {
		t.Errorf("the first version is %+v, %v", account, err)
	}
}

func write[V any](s *site, topic topology.Topic[string, V], second int, key string, value V) {
	w, err := stream.NewWriter(s.config, topic)
	must(s.t, err)
	defer w.Close()
	must(s.t, w.WriteRecords(s.t.Context(), &topology.Record[string, V]{Key: key, Value: value, Time: noon.Add(time.Duration(second) * time.Second)}))
}

func (s *site) deposit(id string, command Deposit, version, balance int64) {
	accounts := newAccounts(forever).Client(s.config, nil)
	defer accounts.Close()
	reply, err := accounts.Send(s.t.Context(), "ann", command, eventsource.ID(id))
	must(s.t, err)
	account, _, err := accounts.State(s.t.Context(), "ann")
	must(s.t, err)
	if reply.Version != version || account != (Account{Balance: balance}) {
		s.t.Fatalf("the %s deposit gives version %d and %+v, want version %d and a balance of %d", id, reply.Version, account, version, balance)
	}
}

func (s *site) awaitReports(want ...string) {
	awaitLines(s, reports, want, func() bool { return true }, func(r *topology.Record[string, string]) string { return r.Key + " " + r.Value })
}

// awaitResults sends the samples of two pods, whose counters grow by one each second and whose queues get shorter.
func (s *site) awaitResults(from, to int, want ...string) {
	send := func() bool { // the last request is repeated, so that the grace passes
		var batch sink.Batch[string, rollup.Sample]
		for _, pod := range []string{"a", "b"} {
			for name, value := range map[string]int{"requests_total": from, "queue_length": 1000 - from} {
				labels := rollup.NewLabels(name, map[string]string{"job": "api", "pod": pod})
				sample := rollup.Sample{Labels: labels, Time: noon.Add(time.Duration(from) * time.Second), Value: float64(value)}
				batch.Records = append(batch.Records, sink.Record[string, rollup.Sample]{Value: sample})
			}
		}
		err := metrics.RemoteWrite("http://"+s.receiver+"/api/v1/write").Write(s.t.Context(), batch)
		isLast := from == to
		if err == nil && !isLast {
			from += 10
		}
		return err == nil && isLast
	}
	awaitLines(s, results, want, send, func(r *topology.Record[string, rollup.Sample]) string {
		return fmt.Sprintf("%s %v: %v", r.Key, r.Value.Time.Sub(noon).Seconds(), r.Value.Value)
	})
}

// awaitLines waits until a topic has some records, and reads it whenever step returns true.
func awaitLines[V any](s *site, topic topology.Topic[string, V], want []string, step func() bool, text func(*topology.Record[string, V]) string) {
	var lines []string
	defer func() {
		if s.t.Failed() {
			s.t.Logf("topic %s has\n%s", topic.Name, strings.Join(lines, "\n"))
		}
	}()
	await.True(s.t, fmt.Sprintf("topic %s has %q", topic.Name, want), func() bool {
		lines = nil
		if !step() {
			return false
		}
		for r, err := range stream.Read(s.t.Context(), s.config, topic, stream.UntilEnd()) {
			if err == nil { // the app may not have created it yet
				lines = append(lines, text(r))
			}
		}
		return !slices.ContainsFunc(want, func(line string) bool { return !slices.Contains(lines, line) })
	})
}
