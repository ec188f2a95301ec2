package stream_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// processes waits until the group describes n processes with tasks.
func (c *cluster) processes(n int) (found []status.Process) {
	c.t.Helper()
	await.True(c.t, "the processes have tasks", func() bool {
		found = nil
		if group, err := c.client.DescribeGroup(c.t.Context(), c.prefix+"app"); err == nil {
			for _, m := range group.Members {
				if p := status.ProcessOf(group.Group, m); len(p.Tasks) > 0 {
					found = append(found, p)
				}
			}
		}
		return len(found) == n
	})
	return found
}

func portClient(t *testing.T, with status.Credentials) *status.Client {
	c := must(status.NewClient(with, zerolog.Nop()))(t)
	t.Cleanup(c.Close)
	return c
}

func TestStatusWithoutConfiguration(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 2)
	top := topology.New()
	s := top.From(topology.NewTopic(in, serde.String, serde.String))
	s.Filter(func(v string) bool { return v == "wait" }).MapValuesAsync("call", func(ctx context.Context, r *topology.Record[string, string]) (string, error) {
		<-ctx.Done()
		return r.Value, nil
	}, topology.CallTimeout(time.Hour))
	last := func(_, v string) string { return v } // a count would get partial aggregates, and have no hot key
	s.GroupBy("by", strings.ToUpper).Window(topology.Tumbling(time.Second).Grace(0)).Reduce("n", last, topology.AnyOrder())
	built := must(top.Build())(t)
	for range 2 {
		defer c.start(built, nil).stoppedWithoutDrain() // the call never returns
	}
	processes := c.processes(2)
	ports := portClient(t, status.Credentials{})
	record := func(value string, at int64) plan.Record {
		return plan.Record{Key: []byte("k"), Value: []byte(value), Timestamp: at}
	}
	c.produce(in, record("hot", 5000), record("hot", 1), record("wait", 5001))
	sent := uint64(3)
	var g status.Graph
	var samples []status.Sample
	var calls int64
	ask := func() {
		time.Sleep(50 * time.Millisecond) // saves CPU
		g = status.Graph{}
		samples = nil
		calls = 0
		for _, p := range processes {
			var answer status.Status
			var some []status.Sample
			if err := errors.Join(ports.Get(t.Context(), p, status.StatusPath, nil, &answer),
				ports.Get(t.Context(), p, status.SamplesPath, url.Values{"operator": {"by"}}, &some)); err != nil || !strings.HasPrefix(p.Address, "127.0.0.1:") {
				t.Fatal(p, err)
			}
			g.Add(&answer.Graph)
			samples = append(samples, some...)
			for _, task := range answer.Tasks {
				calls += task.PendingCalls
			}
		}
	}
	eventually(t, func() error {
		c.produce(in, record("hot", 5002), record("hot", 5002), record("hot", 5002), record("cold", 5000))
		sent += 4
		ask()
		n := g.Operator("n")
		if len(samples) == 0 || *samples[0].Key != "HOT" || *samples[0].Value != "hot" ||
			len(n.HotKeys) < 2 || n.HotKeys[0].Key != "HOT" || math.Abs(n.HotKeys[0].Share-0.75) > 0.1 || n.InRate == 0 || n.Busy == 0 {
			return fmt.Errorf("%+v with %d samples", n, len(samples))
		}
		return nil
	})
	eventually(t, func() error {
		ask()
		n := g.Operator("n")
		moved := g.Operator("by.repartition")
		source := g.Operator(in)
		if moved.In != sent || moved.Out != sent || n.In != sent || n.Dropped["late"] != 1 || source.Watermark == nil || g.Store("n").CacheHits == 0 || calls != 1 {
			return fmt.Errorf("after %d records: %d calls, %+v", sent, calls, g)
		}
		return nil
	})
}

func TestBrowseStores(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 3)
	top := topology.New()
	s := top.From(topology.NewTopic(in, serde.String, serde.String))
	s.ToTable("table")
	s.ToVersionedTable("versions", time.Hour)
	s.GroupByKey().Window(topology.Tumbling(time.Second).Grace(time.Hour)).Count("windows")
	s.GroupByKey().Window(topology.Session(time.Second).Grace(time.Hour)).Count("sessions")
	built := must(top.Build())(t)
	c.start(built, nil)
	c.start(built, nil)
	process, ports := c.processes(2)[0], portClient(t, status.Credentials{})
	c.produce(in, append(lines("vN", 120), plan.Record{Key: []byte("k7"), Value: []byte("new"), Timestamp: 5500})...)
	browse := func(query string) (rows []string, err error) {
		for parameters := must(url.ParseQuery(query))(t); ; {
			var page status.Rows
			err := ports.Get(t.Context(), process, status.StorePath, parameters, &page)
			for _, r := range page.Rows {
				text := fmt.Sprint(r.Key, "=", *r.Value, "@", *r.Timestamp)
				if r.WindowStart != nil {
					text += fmt.Sprint(":", *r.WindowStart, "-", *r.WindowEnd)
				}
				rows = append(rows, text)
			}
			parameters.Set("cursor", page.Next)
			if err != nil || page.Next == "" {
				return rows, err
			}
		}
	}
	for store, want := range map[string]int{"table": 120, "versions": 121, "windows": 121, "sessions": 121} {
		eventually(t, func() error {
			rows, err := browse("name=" + store)
			slices.Sort(rows)
			if err != nil || len(rows) != want || len(slices.Compact(rows)) != want {
				return fmt.Errorf("%s has %d rows: %q: %v", store, len(rows), rows, err)
			}
			return nil
		})
	}
	for query, want := range map[string]string{
		"name=table&key=k7":                 "k7=new@5500",
		"name=table&key=none":               "",
		"name=table&prefix=k11&to=111":      "k11=v1@11 k110=v0@110 k111=v1@111",
		"name=versions&key=k7":              "k7=v7@7 k7=new@5500",
		"name=versions&prefix=k7&from=79":   "k7=new@5500 k79=v9@79",
		"name=windows&key=k7":               "k7=1@5500:5000-6000 k7=1@7:0-1000",
		"name=windows&from=5999":            "k7=1@5500:5000-6000",
		"name=windows&from=1000&to=4999":    "",
		"name=windows&prefix=k119":          "k119=1@119:0-1000",
		"name=sessions&key=k7&from=7&to=99": "k7=1@7:7-7",
	} {
		eventually(t, func() error { // a task can still be moving
			if rows, err := browse(query); err != nil || strings.Join(rows, " ") != want {
				return fmt.Errorf("%s: got %q, %v, want %q", query, rows, err, want)
			}
			return nil
		})
	}
	for query, want := range map[string]string{"name=none": "no such store", "name=table&from=-1": "from is", "name=table&cursor=00": "cursor is"} {
		if _, err := browse(query); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", query, err)
		}
	}
}
