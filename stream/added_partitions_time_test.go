package stream_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// growing is an app that counts records per second, downstream of a repartition. Its input starts with two partitions.
type growing struct {
	*cluster
	in, other string
	plan      *topology.Plan
	out       *reader
	log       syncBuffer
	apps      []*running
	want      map[string]int
}

// newGrowing builds the app. If merged is set, a second input makes the tasks exist before the new partitions do.
func newGrowing(t *testing.T, merged bool) *growing {
	g := &growing{cluster: newCluster(t), want: map[string]int{}}
	top := topology.New()
	out := g.topic("out", 1)
	g.in = g.topic("in", 2)
	g.out = g.reader(out)
	records := top.From(textTopic(g.in))
	if merged {
		g.other = g.topic("other", 4)
		records = records.Merge(top.From(textTopic(g.other)))
	}
	seconds := records.GroupBy("all", func(v string) string { return v }).Window(topology.Tumbling(time.Second).Grace(0)).Count("seconds", topology.OnWindowClose())
	seconds.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return fmt.Sprint(k.Start / 1000), fmt.Sprint(n)
	}).To(textTopic(out))
	g.plan = build(t, top)
	return g
}

func (g *growing) run(processes int) {
	g.apps = nil
	for range processes {
		g.apps = append(g.apps, g.start(g.plan, func(cfg *stream.Config) {
			cfg.IdleTimeout = time.Hour
			cfg.Logger = zerolog.New(&g.log).Level(zerolog.WarnLevel)
		}))
	}
	for _, app := range g.apps {
		await.True(g.t, "the process has tasks", func() bool { return app.State() == stream.Running && len(app.Health().Tasks) > 0 })
	}
}

// seconds writes one record per second to the given input partitions, and to every partition of the second input.
func (g *growing) seconds(from, to int, partitions ...int32) {
	g.t.Helper()
	p := must(g.client.NewProducer(g.t.Context(), client.ProducerConfig{}))(g.t)
	defer p.Close()
	for topic, partitions := range map[string][]int32{g.in: partitions, g.other: {0, 1, 2, 3}} {
		if topic == "" {
			continue
		}
		var records *client.ProducerTopic
		await.True(g.t, "the producer knows the partitions", func() bool {
			records = must(p.Topic(g.t.Context(), topic))(g.t)
			return records.Partitions() > partitions[len(partitions)-1]
		})
		for second := from; second < to; second++ {
			for _, n := range partitions {
				g.want[fmt.Sprint(second)]++
				if records.Append(n, int64(second)*1000, []byte("k"), []byte("v"), nil) != nil {
					g.t.Fatal("a record was not written")
				}
			}
		}
	}
	if err := p.Flush(g.t.Context()); err != nil {
		g.t.Fatal(err)
	}
}

// closed waits for the result of a second, and checks all results so far.
func (g *growing) closed(second int) {
	g.t.Helper()
	g.out.until(fmt.Sprint("second ", second), func(r plan.Record) bool {
		if want := fmt.Sprint(g.want[string(r.Key)]); string(r.Value) != want {
			g.t.Fatalf("second %s has %s records, want %s", r.Key, r.Value, want)
		}
		return string(r.Key) == fmt.Sprint(second)
	})
}

func TestAddedPartitionsHoldBackTheWatermark(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, c := range []struct {
		name            string
		processes       int
		backlog         int
		merged, stopped bool
	}{
		{name: "live", processes: 1},
		{name: "several processes", processes: 2},
		{name: "backlog", processes: 2, backlog: 5000},
		{name: "tasks that exist", processes: 1, merged: true},
		{name: "stopped", processes: 1, stopped: true},
		{name: "stopped, tasks that exist", processes: 1, merged: true, stopped: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			g := newGrowing(t, c.merged)
			g.run(c.processes)
			g.seconds(0, 10, 0, 1)
			g.closed(8)
			now := 10 + c.backlog
			if c.stopped {
				g.apps[0].stopped()
			} else if c.backlog > 0 {
				for _, app := range g.apps {
					app.Pause()
				}
				g.seconds(10, now, 0, 1)
			}
			g.grow(g.in, 4)
			for _, app := range g.apps {
				app.Resume()
			}
			for end := now + 20; now < end; now++ {
				g.seconds(now, now+1, 0, 1, 2, 3)
			}
			if c.stopped {
				g.run(1)
			}
			g.closed(now - 2)
		})
	}
}

func TestRecordsOfAddedPartitionsForClosedWindows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	g := newGrowing(t, false)
	g.watched = true
	g.run(1)
	g.seconds(0, 10, 0, 1)
	g.closed(8)
	g.grow(g.in, 3)
	g.seconds(2, 5, 2)
	await.True(t, "the records are counted", func() bool {
		problems := g.apps[0].Health().Problems
		return len(problems) == 1 && problems[0].Kind == "late-records" && problems[0].Count == 3
	})
	g.apps[0].stopped()
	if log := g.log.String(); !strings.Contains(log, `"cause":"partitions were added to topic `+g.in) {
		t.Errorf("the log does not name the cause:\n%s", log)
	}
}
