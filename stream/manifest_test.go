package stream_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// counting counts words through a repartition topic, under names that a test may change.
type counting struct {
	in, out     string
	group       string
	groupWas    []topology.RepartitionOption
	store       string
	storeOption []topology.TableOption
	values      topology.Serde[int64]
	// more is another topic to be read, by a sub-topology of its own, "" for none.
	more    string
	dropped []string
}

func (c counting) plan(t *testing.T) *topology.Plan {
	t.Helper()
	if c.group == "" {
		c.group = "by-word"
	}
	if c.store == "" {
		c.store = "counts"
	}
	if c.values == nil {
		c.values = serde.Int64
	}
	top := topology.New()
	for _, store := range c.dropped {
		top.Dropped(store)
	}
	if c.more != "" {
		top.From(topology.NewTopic(c.more, serde.String, serde.String), topology.Named("more-lines")).ToTable("more")
	}
	words := top.From(topology.NewTopic(c.in, serde.String, serde.String), topology.Named("lines"))
	byWord := words.GroupBy(c.group, func(v string) string { return v }, c.groupWas...)
	counts := byWord.Aggregate(c.store, func(n int64, _ string) int64 { return n + 1 }, append(c.storeOption, topology.ValueSerde(c.values))...)
	counts.To(topology.NewTopic(c.out, serde.String, c.values), topology.Named("results"))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// manifests returns the manifests that the app has had, oldest first.
func (c *cluster) manifests() []string {
	c.t.Helper()
	var found []string
	seen := map[string]bool{}
	_, err := c.client.ReadToEnd(c.t.Context(), client.Partition{Topic: plan.ManifestTopicName(c.prefix + "app")}, 0, func(r *plan.Record) error {
		revision := path.Dir(string(r.Key))
		if path.Dir(revision) != c.prefix+"app/lifecycle" || seen[revision] {
			return nil
		}
		seen[revision] = true
		var record transition.Record
		err := json.Unmarshal(r.Value, &record)
		found = slices.Compact(append(found, string(record.Manifest)))
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return found
}

// deleted deletes a topic and waits until the cluster does not show it any more.
func (c *cluster) deleted(topic string) {
	c.t.Helper()
	if err := c.client.DeleteTopics(c.t.Context(), topic); err != nil {
		c.t.Fatal(err)
	}
	for timeout := time.After(await.Timeout); ; {
		topics, err := c.client.Topics(c.t.Context(), topic)
		if err != nil {
			c.t.Fatal(err)
		}
		if len(topics) == 0 {
			return
		}
		select {
		case <-timeout:
			c.t.Fatalf("topic %s is still there", topic)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// compact turns on compaction for an input, so that counts can no longer be rebuilt from it.
func (c *cluster) compact(topic string) {
	c.t.Helper()
	if err := c.client.AlterConfigs(c.t.Context(), client.TopicResource(topic), map[string]string{"cleanup.policy": "compact"}); err != nil {
		c.t.Fatal(err)
	}
}

func words(n int) (records []plan.Record) {
	for range n {
		for _, w := range tenWords {
			records = append(records, plan.Record{Timestamp: 1, Key: []byte("k"), Value: []byte(w)})
		}
	}
	return records
}

// What was counted under the former names is found after the operators were renamed: in the
// store on disk, and in the changelog.
func TestRenamedOperatorsKeepTheirState(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	before := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
	after := before
	after.group = "by-term"
	after.groupWas = []topology.RepartitionOption{topology.Formerly("by-word")}
	after.store = "terms"
	after.storeOption = []topology.TableOption{topology.Formerly("counts")}
	dir := t.TempDir()
	r := c.reader(before.out)
	got := newCounts()
	for round, start := range []struct {
		plan     *topology.Plan
		stateDir string
	}{{before.plan(t), dir}, {after.plan(t), dir}, {after.plan(t), t.TempDir()}} {
		app := c.start(start.plan, func(cfg *stream.Config) { cfg.StateDir = start.stateDir })
		c.produce(before.in, words(10)...)
		got.reach(r, int64(10*(round+1)), tenWords...)
		app.stopped()
	}
	topics, err := c.client.Topics(t.Context(), c.prefix+"app-terms-changelog", c.prefix+"app-by-term-repartition")
	if err != nil || len(topics) > 0 {
		t.Errorf("topics of the new names: %v, error %v", topics, err)
	}
	if written := c.manifests(); len(written) != 2 {
		t.Errorf("three starts of two plans wrote %d manifests", len(written))
	}
}

// Without Formerly, a renamed operator whose input is gone starts only if there is no state to lose, or if the program gives it up.
func TestRenamedOperatorWithoutFormerly(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	program := counting{in: c.topic("words", 2), out: c.topic("out", 2), store: "unused"}
	app := c.start(program.plan(t), nil)
	app.reach(stream.Running)
	app.stopped()

	program.store = "counts"
	app = c.start(program.plan(t), nil)
	r := c.reader(program.out)
	c.produce(program.in, words(10)...)
	newCounts().reach(r, 10, tenWords...)
	app.stopped()

	c.compact(program.in)
	program.store = "terms"
	for _, dropped := range [][]string{nil, {"unused"}} {
		program.dropped = dropped
		err := c.start(program.plan(t), nil).wait()
		if _, refused := errors.AsType[*report.PlanError](err); !refused ||
			!strings.Contains(err.Error(), `give it Formerly("counts")`) || !strings.Contains(err.Error(), `add t.Dropped("counts")`) {
			t.Fatalf("with Dropped %q: %v", dropped, err)
		}
	}
	program.out = c.topic("second", 2)
	r = c.reader(program.out)
	got := newCounts()
	for round, dropped := range [][]string{{"counts"}, {"counts"}, nil} {
		program.dropped = dropped
		app = c.start(program.plan(t), nil)
		c.produce(program.in, words(3)...)
		got.reach(r, int64(3*(round+1)), tenWords...)
		app.stopped()
	}
}

// If a changed store can't be rebuilt, the start is refused until the user chooses a way out.
func TestStartThatWouldMisreadState(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	first := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
	app := c.start(first.plan(t), nil)
	c.produce(first.in, words(1)...)
	newCounts().reach(c.reader(first.out), 1, tenWords...)
	app.stopped()
	c.compact(first.in)

	other := first
	other.values = serde.WithName("other", serde.Int64)
	other.group = "by-term"
	compared, err := admin.ComparePlan(t.Context(), other.plan(t), stream.Config{AppID: c.prefix + "app", Bootstrap: []string{c.addr}})
	if err != nil || compared.Compatible() || !strings.Contains(compared.String(), "refuse  counts") {
		t.Errorf("compared: %v, error %v", compared, err)
	}
	refused := c.start(other.plan(t), nil)
	var misread *report.PlanError
	if err := refused.wait(); !errors.As(err, &misread) {
		t.Fatalf("Run returned %v", err)
	} else {
		for _, want := range []string{
			`incompatible: operator "counts": store "counts": it holds the keys of "by-word"`,
			"Version(2).FromNow()", "Formerly",
		} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("the error lacks %q:\n%v", want, err)
			}
		}
	}
	if topics, err := c.client.Topics(t.Context(), c.prefix+"app-by-term-repartition"); err != nil || len(topics) > 0 {
		t.Errorf("the refused start has made %v, error %v", topics, err)
	}
	if written := c.manifests(); len(written) != 1 {
		t.Errorf("%d manifests", len(written))
	}

	var log syncBuffer
	other.storeOption = []topology.TableOption{topology.Version(2).FromNow()}
	app = c.start(other.plan(t), func(cfg *stream.Config) {
		cfg.Logger = zerolog.New(&log)
	})
	app.reach(stream.Running)
	app.stopped()
	if want := `"topics":["` + c.prefix + `app-by-word-repartition"]`; !strings.Contains(log.String(), want) || !strings.Contains(log.String(), `"class":"orphaned"`) {
		t.Errorf("no warning names the orphaned topic:\n%s", log.String())
	}
	if err := c.start(first.plan(t), nil).wait(); !errors.As(err, &misread) {
		t.Errorf("the first plan again: %v", err)
	}
	first.storeOption = []topology.TableOption{topology.Version(3).FromRetained()}
	app = c.start(first.plan(t), nil)
	app.reach(stream.Running)
	app.stopped()
}

// Processes with the same plan that start together write it, at most, once each, and every
// start after that writes nothing.
func TestStartsTogether(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	p := counting{in: c.topic("words", 2), out: c.topic("out", 2)}.plan(t)
	apps := []*running{c.start(p, nil), c.start(p, nil), c.start(p, nil)}
	for _, app := range apps {
		app.reach(stream.Running)
	}
	for _, app := range apps {
		app.stopped()
	}
	written := c.manifests()
	for _, m := range written {
		if m != written[0] {
			t.Errorf("the plans differ:\n%s\n%s", m, written[0])
		}
	}
	app := c.start(p, nil)
	app.reach(stream.Running)
	app.stopped()
	if again := c.manifests(); len(written) == 0 || len(written) > len(apps) || len(again) != len(written) {
		t.Errorf("%d manifests, and then %d", len(written), len(again))
	}
	configs, err := c.client.TopicConfig(t.Context(), plan.ManifestTopicName(c.prefix+"app"))
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range configs {
		if entry.Name == "cleanup.policy" && entry.Value != "compact" {
			t.Errorf("%+v", entry)
		}
	}
}

// In a rolling upgrade processes share the tasks when these are the same in both programs;
// otherwise the new ones wait until the old ones have left. Nothing is counted twice.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	counted := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
	more := c.topic("more", 2)
	old := c.start(counted.plan(t), nil)
	old.reach(stream.Running)
	r := c.reader(counted.out)
	got := newCounts()
	c.produce(counted.in, words(10)...)
	got.reach(r, 10, tenWords...)

	renamed := counted
	renamed.store = "terms"
	renamed.storeOption = []topology.TableOption{topology.Formerly("counts")}
	same := c.start(renamed.plan(t), nil)
	same.reach(stream.Running)
	c.produce(counted.in, words(10)...)
	got.reach(r, 20, tenWords...)
	same.stopped()

	counted.more = more
	other := c.startWaiting(counted.plan(t))
	c.produce(counted.in, words(10)...)
	got.reach(r, 30, tenWords...) // the old one goes on
	if other.State() == stream.Running {
		t.Error("both run")
	}
	old.stopped()
	other.reach(stream.Running)
	c.produce(counted.in, words(10)...)
	got.reach(r, 40, tenWords...)
	other.stopped()
}

// meddling calls meddle when the App first looks at the clock. It has compared its plan by then, but not joined the group.
type meddling struct {
	once   *sync.Once
	meddle func()
}

func (m meddling) Now() time.Time {
	m.once.Do(m.meddle)
	return time.Now()
}

// When two programs start together, the first plan written to the topic wins. The other program must check itself
// against that plan, even though its first read found none.
func TestPlanThatWasFaster(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for name, compatible := range map[string]bool{"compatible": true, "incompatible": false} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			mine := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
			theirs := mine
			if compatible {
				theirs.more = c.topic("more", 2)
			} else {
				theirs.values = serde.WithName("other", serde.Int64)
				theirs.in = c.topic("other-words", 2) // so the store can't be rebuilt
			}
			faster := func() {
				app := c.start(theirs.plan(t), nil)
				app.reach(stream.Running)
				app.stopped()
			}
			app := c.start(mine.plan(t), func(cfg *stream.Config) { sealed.Edit(cfg).Now = meddling{new(sync.Once), faster}.Now })
			if compatible {
				app.reach(stream.Running)
				app.stopped()
			} else if err := app.wait(); !errors.As(err, new(*report.PlanError)) {
				t.Fatalf("Run returned %v", err)
			}
			written := c.manifests()
			last, err := manifest.Decode([]byte(written[len(written)-1]))
			if err != nil {
				t.Fatal(err)
			}
			wrongStores := compatible &&
				(len(last.RetiredStores) != 1 || last.RetiredStores[0].Name != "more" || last.Stores[0].Name != "counts")
			switch {
			case wrongStores:
				t.Errorf("the last manifest is\n%v", last)
			case !compatible && last.Stores[0].Value != "other":
				t.Errorf("the refused plan stayed:\n%v", last)
			}
		})
	}
}

// The app must not guess at a manifest that is damaged or was written by a newer version of Leat.
func TestManifestThatCannotBeRead(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	p := counting{in: c.topic("words", 2), out: c.topic("out", 2)}.plan(t)
	app := c.prefix + "app"
	first := c.start(p, nil)
	first.reach(stream.Running)
	first.stopped()
	readable := c.lifecycle()
	record := func(manifest []byte) {
		if err := transition.Amend(t.Context(), plantopic.NewLog(c.client, app), c.lifecycle(), readable.Program, manifest); err != nil {
			t.Fatal(err)
		}
	}
	record([]byte(`{"format":99,"app":"x"}`))
	if err := c.start(p, nil).wait(); !errors.Is(err, manifest.ErrUnreadable) || !strings.Contains(err.Error(), "version of Leat that wrote it") {
		t.Errorf("Run returned %v", err)
	}
	record(readable.Manifest)
	accepted := c.start(p, nil)
	accepted.reach(stream.Running)
	accepted.stopped()
	if m, err := plantopic.ReadManifest(t.Context(), c.client, app); err != nil || m == nil || len(m.Stores) != 1 {
		t.Errorf("got %v, error %v", m, err)
	}
	if m, err := plantopic.ReadManifest(t.Context(), c.client, "nobody"); err != nil || m != nil {
		t.Errorf("the manifest of an app that never ran: %v, error %v", m, err)
	}
}

// syncBuffer is a bytes.Buffer for several goroutines.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// The store "eu-counts" of the app "app" and the store "counts" of the app "app-eu" would have the same changelog.
func TestAppsCannotShareAnInternalTopic(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for name, together := range map[string]bool{"one after the other": false, "together": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			theirs := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
			mine := theirs
			mine.store = "eu-counts"
			runs := func(p counting, id string) {
				app := c.start(p.plan(t), func(cfg *stream.Config) { cfg.AppID = c.prefix + id })
				app.reach(stream.Running)
				app.stopped()
			}
			neighbour := meddling{new(sync.Once), func() { runs(theirs, "app-eu") }}
			if !together {
				neighbour.Now()
			}
			const refusal = `app-eu-counts-changelog": rename the operator`
			for range 2 { // the first attempt must leave nothing that lets the second one pass
				err := c.start(mine.plan(t), func(cfg *stream.Config) { sealed.Edit(cfg).Now = neighbour.Now }).wait()
				if err == nil || !strings.Contains(err.Error(), refusal) {
					t.Fatalf("Run returned %v", err)
				}
			}
			compared, err := admin.ComparePlan(t.Context(), mine.plan(t), stream.Config{AppID: c.prefix + "app", Bootstrap: []string{c.addr}})
			if err != nil || compared.Compatible() || !strings.Contains(compared.String(), refusal) {
				t.Errorf("the comparison is %v, %v", compared, err)
			}
			mine.store = "eu-totals"
			runs(mine, "app")
			theirs.group = "by-letter" // a changed plan is checked again
			theirs.groupWas = []topology.RepartitionOption{topology.Formerly("by-word")}
			runs(theirs, "app-eu")
		})
	}
}
