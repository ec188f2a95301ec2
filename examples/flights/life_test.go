//go:build linux

package main

import (
	"cmp"
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jszwec/csvutil"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/browser"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// TestLife changes the app partway through the week of data, killing the process during each change. The final rows
// must still match the batch query.
func TestLife(t *testing.T) {
	slow.Test(t)
	l := newLife(t)

	// The first release stores a weather report's time in the field "observed". Stop it between two reports, so that the
	// next flights have to join against stored reports.
	l.run("first", "--until-end") // creates the topics
	l.feed("2013-01-02T13:20:00Z")
	l.start("first")
	l.awaitDepartures(l.fed)
	l.stop()

	// The field is renamed to "time".
	l.feed("2013-01-04T13:20:00Z")
	if status, log := l.try("without-migration", "--plan"); status != 0 || !strings.Contains(log, `field "observed" was removed or renamed`) {
		t.Fatalf("without a migration, the weather would not be rebuilt, status %d:\n%s", status, log)
	}
	if status, log := l.try("killed-in-migration"); status != -1 {
		t.Fatalf("the program was not killed in its migration, but ended with status %d:\n%s", status, log)
	}
	before := l.departures()
	l.start("current")
	l.awaitDepartures(before + 1)
	l.process.Kill()
	l.start("current")
	l.awaitDepartures(l.fed)
	l.stop()
	if status, log := l.try("first", "--plan"); status != 0 || !strings.Contains(log, "continues from the rows that it had") {
		t.Fatalf("a rollback would not catch up the weather, status %d:\n%s", status, log)
	}

	l.rescale()

	l.feed("2014-01-01T00:00:00Z")
	l.run("current", "--until-end")
	compareRows(t, l.rows(), unpack(t, "data/answers.txt.gz"))
}

// rescale grows the app from 4 to 12 partitions. Both inputs have unread records from before and after their
// partitions were added.
func (l *life) rescale() {
	l.feed("2013-01-05T13:20:00Z")
	admin, err := client.New(client.Config{Bootstrap: l.config.Bootstrap})
	l.must(err)
	defer admin.Close()
	l.must(admin.AddPartitions(l.t.Context(), 12, l.to.flights.Name, l.to.weather.Name))
	l.feed("2013-01-06T13:20:00Z")
	if status, log := l.try("current"); status != 1 || !strings.Contains(log, "run the program with --rescale 12") {
		l.t.Fatalf("without a rescale, the program ended with status %d:\n%s", status, log)
	}
	if status, log := l.try("killed-in-rescale", "--rescale", "12"); status != -1 {
		l.t.Fatalf("the program was not killed in its rescale, but ended with status %d:\n%s", status, log)
	}
	if status, log := l.try("current", "--plan"); status == 0 || !strings.Contains(log, "a rescale of the app is not complete") {
		l.t.Fatalf("in the middle of a rescale, the program ended with status %d:\n%s", status, log)
	}
	before := l.departures()
	l.start("current", "--rescale", "12")
	l.awaitDepartures(before + 1)
	l.process.Kill()
	l.start("current", "--rescale", "12")
	l.awaitDepartures(l.fed)
	l.stop()
	if log := l.log(); !strings.Contains(log, `"tasks":60`) {
		l.t.Fatalf("the five sub-topologies do not have 12 tasks each:\n%s", log)
	}
}

// killInRescale kills the process when the weather is in both the old and the new partitions.
func killInRescale(config *stream.Config) {
	config.Logger = config.Logger.Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if message == `rescale: deleting the moved rows of store "weather"` {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
	}))
}

// weatherV1 is a weather report as the first release stores it.
type weatherV1 struct {
	Observed time.Time `json:"observed"`
	Origin   string    `json:"origin"`
	Rain     float64   `json:"rain"`
}

func (w weatherV1) current() Weather {
	return Weather{Time: w.Observed, Origin: w.Origin, Rain: w.Rain}
}

// releases are the programs that the test runs as processes.
var releases = map[string]func(topics) *topology.Topology{
	"first":             firstRelease,
	"further":           furtherRelease,
	"without-migration": func(to topics) *topology.Topology { return flightsTopology(to) },
	"current": func(to topics) *topology.Topology {
		return flightsTopology(to, topology.Migrate(2, weatherV1.current))
	},
	"killed-in-migration": func(to topics) *topology.Topology {
		var converted atomic.Int32
		return flightsTopology(to, topology.Migrate(2, func(w weatherV1) Weather {
			if converted.Add(1) == 2 { // die midway, at the second of the three airports
				_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			}
			return w.current()
		}))
	},
}

// firstRelease builds the original topology, which stores the weather as weatherV1.
func firstRelease(to topics) *topology.Topology {
	t := topology.New()
	flights := t.From(to.flights, topology.EventTime(func(f Flight) time.Time { return f.Departure }))
	totals := flights.GroupBy("by-dest", func(f Flight) string { return f.Dest }).
		Window(topology.Tumbling(day).Grace(time.Hour)).
		Count("totals", topology.OnWindowClose(), topology.Retention(week))
	totals.To(to.totals)
	totals.Top("top", 3, cmp.Compare).To(to.top)
	weather := t.From(to.weather, topology.EventTime(func(w Weather) time.Time { return w.Time })).
		MapValues(func(w Weather) weatherV1 { return weatherV1{w.Time, w.Origin, w.Rain} }).
		ToVersionedTable("weather", day)
	flights.SelectKey(func(f Flight) string { return f.Origin }).Repartition("by-origin").
		LeftJoinTable(weather, func(f Flight, w weatherV1, found bool) Departure { return withWeather(f, w.current(), found) }).
		To(to.departures)
	flights.Filter(func(f Flight) bool { return f.Aircraft != "" }).
		GroupBy("by-aircraft", func(f Flight) string { return f.Aircraft }).
		Window(topology.Session(12*time.Hour).Grace(time.Hour)).
		Count("sessions", topology.OnWindowClose()).
		To(to.sessions)
	return t
}

// releaseVariable makes the test binary run one of the releases instead of the tests.
const releaseVariable = "LEAT_CHILD_RELEASE"

func TestMain(m *testing.M) {
	if os.Getenv(releaseVariable) == "killed-in-rescale" {
		program.Main("flights", releases["current"](newTopics(4)), program.Configure(killInRescale))
	}
	if release := releases[os.Getenv(releaseVariable)]; release != nil {
		program.Main("flights", release(newTopics(4)))
	}
	m.Run()
	browser.Stop()
}

// life is a test fixture: a cluster and the app process that runs on it.
type life struct {
	t       *testing.T
	to      topics
	config  stream.Config
	dir     string
	process *procs.Process // the last one
	// flights and weather hold the input that hasn't been written yet. fed counts the flights written so far.
	flights []Flight
	weather []Weather
	fed     int
}

func newLife(t *testing.T) *life {
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	l := &life{t: t, to: newTopics(4), config: stream.Config{Bootstrap: []string{b.Addr()}}, dir: t.TempDir()}
	l.must(csvutil.Unmarshal([]byte(unpack(t, "data/flights.csv.gz")), &l.flights))
	l.must(csvutil.Unmarshal([]byte(unpack(t, "data/weather.csv.gz")), &l.weather))
	t.Cleanup(func() {
		l.process.Kill()
		if t.Failed() {
			t.Logf("the log of the last process:\n%s", l.log())
		}
	})
	return l
}

func (l *life) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// feed writes all input up to the given time. The app must be stopped, so that it doesn't see one topic ahead of the
// other.
func (l *life) feed(before string) {
	end, err := time.Parse(time.RFC3339, before)
	l.must(err)
	l.fed += feed(l, l.to.flights, &l.flights, func(f Flight) (string, bool) { return f.Number, f.Departure.Before(end) })
	feed(l, l.to.weather, &l.weather, func(w Weather) (string, bool) { return w.Origin, w.Time.Before(end) })
}

// feed moves the values that are due from the front of a list to a topic, and returns their number.
func feed[V any](l *life, topic topology.Topic[string, V], values *[]V, due func(V) (key string, due bool)) int {
	var records []*topology.Record[string, V]
	for _, v := range *values {
		if key, ok := due(v); ok {
			records = append(records, &topology.Record[string, V]{Key: key, Value: v})
		}
	}
	*values = (*values)[len(records):]
	w, err := stream.NewWriter(l.config, topic)
	l.must(err)
	defer w.Close()
	l.must(w.WriteRecords(l.t.Context(), records...))
	return len(records)
}

// start starts a release. All of them have the same state directory.
func (l *life) start(release string, arguments ...string) {
	l.t.Logf("starting release %s %v", release, arguments)
	arguments = append(arguments, "--bootstrap", l.config.Bootstrap[0], "--data-dir", l.dir, "--http=", "--console=")
	l.process = &procs.Process{Name: release, Log: filepath.Join(l.t.TempDir(), "log"), Command: func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], arguments...)
		cmd.Env = append(os.Environ(), releaseVariable+"="+release)
		return cmd
	}}
	l.must(l.process.Start())
}

func (l *life) log() string {
	text, _ := os.ReadFile(l.process.Log) // the process may not have started
	return string(text)
}

// try runs a release until it ends by itself. The status is -1 if it was killed.
func (l *life) try(release string, arguments ...string) (status int, log string) {
	l.t.Helper()
	l.start(release, arguments...)
	select {
	case <-l.process.Ended():
	case <-time.After(await.Timeout):
		l.t.Fatalf("release %s did not end", release)
	}
	return l.process.State().ExitCode(), l.log()
}

// run runs a release to completion, and fails the test unless it succeeds.
func (l *life) run(release string, arguments ...string) {
	l.t.Helper()
	if status, _ := l.try(release, arguments...); status != 0 {
		l.t.Fatalf("release %s ended with status %d", release, status)
	}
}

func (l *life) stop() {
	l.t.Helper()
	// A process that has only just started can't handle the signal yet.
	await.True(l.t, "the process is running", func() bool { return strings.Contains(l.log(), "the app is ready") })
	if status, err := l.process.Stop(); status != 0 || err != nil {
		l.t.Fatalf("the process stopped with status %d and error %v", status, err)
	}
}

// departures returns the number of flights that the app has joined with their weather.
func (l *life) departures() int { return len(lines(l, l.to.departures, false, flightLine)) }

// awaitDepartures waits until the app has committed at least n departures.
func (l *life) awaitDepartures(n int) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), await.Timeout)
	defer cancel()
	for _, err := range stream.Read(ctx, l.config, l.to.departures) {
		l.must(err)
		n--
		if n == 0 {
			return
		}
	}
	l.t.Fatalf("%d departures are missing", n)
}

// rows returns all results, as the program prints them with --all.
func (l *life) rows() string {
	*all = true
	return strings.Join(slices.Concat(lines(l, l.to.top, true, topLine), lines(l, l.to.totals, true, totalLine),
		lines(l, l.to.departures, false, flightLine), lines(l, l.to.sessions, true, sessionLine)), "\n") + "\n"
}

// lines returns a line for each committed record of a topic, or for the last one of each key if the topic is a table.
func lines[K, V any](l *life, topic topology.Topic[K, V], table bool, line func(*topology.Record[K, V]) string) []string {
	rows := map[any]string{}
	for r, err := range stream.Read(l.t.Context(), l.config, topic, stream.UntilEnd()) {
		l.must(err)
		if table {
			rows[r.Key] = line(r)
		} else {
			rows[len(rows)] = line(r)
		}
	}
	return slices.Collect(maps.Values(rows))
}
