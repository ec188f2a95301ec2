package releases

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

var patience = flag.Duration("patience", await.Timeout, "how long to wait for an app's missing results")

// quickCase is the only case that isn't left to the slow suite. The quick suite runs only its quickApps.
const quickCase = "TestRelease/656e61fb/directories"

var quickApps = []string{"joins", "windows", "bank"}

// A way opens some parts of a recording.
type way struct {
	name  string
	parts []string
	open  func(t *testing.T, dir string) site
	// prepare returns the site on which an app continues. It may be nil.
	prepare func(s site, t *testing.T, app string) site
}

var ways = []way{
	{"directories", []string{"broker", "apps"}, openDirectories, nil},
	{"changelogs", []string{"broker"}, openChangelogs, nil},
	{"restored", []string{"broker", "savepoints"}, openBroker, site.restore},
	{"moved", []string{"broker", "savepoints"}, openBroker, site.move},
	{"backup", []string{"backup"}, openBackup, nil},
}

// TestRelease has a subtest for each release, way and app, such as TestRelease/0.1/changelogs/joins.
func TestRelease(t *testing.T) {
	releases, err := os.ReadDir("testdata")
	must(t, err)
	for _, release := range releases {
		r := recording(filepath.Join("testdata", release.Name()))
		t.Run(release.Name(), func(t *testing.T) {
			if !r.has("broker") {
				t.Fatal("the release hasn't been recorded")
			}
			for _, w := range ways {
				if r.has(w.parts[len(w.parts)-1]) {
					t.Run(w.name, func(t *testing.T) { w.test(t, r) })
				}
			}
		})
	}
}

// Release 0.3 had no default grace. The plan must report the new one, and keep the stores.
func TestThePlanReportsTheDefaultGrace(t *testing.T) {
	slow.Test(t)
	dir := t.TempDir()
	recording(filepath.Join("testdata", "0.3")).unpack(t, "broker", dir)
	top := topology.New()
	ranks(top)
	var output strings.Builder
	p := program.New("ranks", top)
	p.Args = openBroker(t, dir).flags(filepath.Join(dir, "apps", "ranks"), "--plan")
	p.Stdout = &output
	p.Stderr = t.Output()
	must(t, p.Run(t.Context()))
	text := output.String()
	if !strings.Contains(text, "keep  counts  the grace changed from 0s to 10s") || strings.Count(text, "grace") != 1 {
		t.Errorf("want a new grace for the counts, but not for the windows that read them; the plan is:\n%s", text)
	}
}

func (w way) test(t *testing.T, r recording) {
	if t.Name() != quickCase {
		slow.Test(t)
	}
	dir := t.TempDir()
	for _, part := range w.parts {
		r.unpack(t, part, dir)
	}
	s := w.open(t, dir)
	s.write(t, later)
	outputs := expected(newInput())
	for _, app := range r.apps(t) {
		t.Run(app, func(t *testing.T) {
			if !slices.Contains(quickApps, app) {
				slow.Extra(t)
			}
			t.Parallel()
			target := s
			if w.prepare != nil {
				target = w.prepare(s, t, app)
			}
			target.finish(t, app, outputs[app])
		})
	}
}

// A site is today's broker with a recording.
type site struct {
	cluster
	dir string
	// previous is the cluster from which the app has moved, or nil. It has the results from before the move.
	previous *cluster
	// confirmations holds the flags with which an app accepts that it repeats its pending calls.
	confirmations map[string][]string
}

func startBroker(t *testing.T, options ...brokertest.Option) cluster {
	for name, value := range brokerSettings {
		options = append(options, brokertest.Set(name, value))
	}
	return connect(t, brokertest.Start(t, options...).Addr())
}

func openBroker(t *testing.T, dir string) site {
	s := site{cluster: startBroker(t, brokertest.Dir(filepath.Join(dir, "broker"))), dir: dir}
	s.stopRetention(t)
	return s
}

// openDirectories keeps the apps' local state.
func openDirectories(t *testing.T, dir string) site {
	s := openBroker(t, dir)
	// A program names its state directory after the broker's address, which was different when the data was written.
	recorded, err := filepath.Glob(filepath.Join(dir, "apps", "*", "cluster-*"))
	must(t, err)
	for _, path := range recorded {
		must(t, os.Rename(path, filepath.Join(filepath.Dir(path), "cluster-"+strings.ReplaceAll(s.address, ":", "_"))))
	}
	return s
}

// openChangelogs has no local state. It also deletes the processed input, as retention would, so that no app can
// get its results right by starting over.
func openChangelogs(t *testing.T, dir string) site {
	s := openBroker(t, dir)
	records, err := newInput().encode(processed)
	must(t, err)
	s.deleteRecords(t, records)
	return s
}

func openBackup(t *testing.T, dir string) site {
	restored := startBroker(t, brokertest.Dir(filepath.Join(dir, "broker")), brokertest.Set("restore.url", filepath.Join(dir, "backup")))
	accept := []string{"--accept-lost-records"}
	return site{cluster: restored, dir: dir, confirmations: map[string][]string{"calls": accept, "post": accept}}
}

// restore returns an app to its savepoint.
func (s site) restore(t *testing.T, app string) site {
	must(t, s.command(t.Context(), t, app, "--restore", filepath.Join(s.dir, "savepoints", app), "--yes"))
	return s
}

// move restores an app's savepoint on an empty cluster.
func (s site) move(t *testing.T, app string) site {
	confirmations := map[string][]string{"calls": {"--accept-duplicates-in", "scoring"}}
	moved := site{cluster: startBroker(t), dir: s.dir, previous: &s.cluster, confirmations: confirmations}.restore(t, app)
	moved.createInputs(t) // the savepoint has only those that the app reads
	moved.write(t, later)
	return moved
}

// results returns all values that an output has received for each key.
func (s site) results(t *testing.T, name string) map[string][]string {
	values := s.read(t, name)
	if s.previous != nil {
		for key, before := range s.previous.read(t, name) {
			values[key] = append(before, values[key]...)
		}
	}
	return values
}

func (s site) command(ctx context.Context, t *testing.T, app string, more ...string) error {
	top := topology.New()
	apps[app](top)
	p := program.New(app, top)
	p.Args = s.flags(filepath.Join(s.dir, "apps", app), append(more, s.confirmations[app]...)...)
	p.Stdout = io.Discard
	p.Stderr = t.Output()
	return p.Run(ctx)
}

// finish runs an app until its outputs are complete, and checks them once it has stopped.
func (s site) finish(t *testing.T, app string, outputs map[string]output) {
	ctx, stop := context.WithTimeout(t.Context(), *patience)
	var running errgroup.Group
	running.Go(func() error {
		defer stop()
		return s.command(ctx, t, app)
	})
	t.Cleanup(func() { must(t, running.Wait()) })
	err := s.awaitOutputs(ctx, t, app, outputs)
	stop()
	if running.Wait() != nil {
		return // the cleanup reports the error, which explains all missing results
	}
	if err != nil {
		t.Error(err)
	}
	for _, name := range slices.Sorted(maps.Keys(outputs)) {
		for _, d := range outputs[name].compare(t, s.results(t, name)) {
			t.Errorf("%s, %s", outputTopic(name), d.text)
		}
	}
}

// awaitOutputs returns once the app has read its input, and each output is either right or beyond repair.
func (s site) awaitOutputs(ctx context.Context, t *testing.T, app string, outputs map[string]output) error {
	open := maps.Clone(outputs)
	for tick := time.Tick(200 * time.Millisecond); ; {
		// Repeating a feed must change nothing. It lets a rollup's grace period pass.
		if feed := feeds[app]; feed != nil {
			if err := feed(ctx, s.config(), later); err != nil {
				return fmt.Errorf("send the rest of the input: %w", err)
			}
		}
		lag, isKnown := s.lag(t, app)
		// A source with disorder holds the clock's records back.
		isBehind := slices.ContainsFunc(inputTopics, func(topic string) bool { return lag[topic] > int64(clockSteps*len(clockKeys)) })
		if isKnown && !isBehind {
			maps.DeleteFunc(open, func(name string, want output) bool {
				differences := want.compare(t, s.results(t, name))
				return len(differences) == 0 || slices.ContainsFunc(differences, func(d difference) bool { return d.isFinal })
			})
		}
		if len(open) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the results are incomplete after %v, with these offsets unread: %v", *patience, lag)
		case <-tick:
		}
	}
}
