package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source"
)

var lastYear = time.Now().AddDate(-1, 0, 0).Truncate(time.Hour)

type (
	sourceRecord = source.Record[string, string]
	output       = source.Output[string, string]
	// step is what a script does between two checkpoints.
	step func(ctx context.Context, out output) error
)

// script is a source whose position is the number of its next step.
type script struct {
	finite, local bool
	confirmed     atomic.Int64

	mu    sync.Mutex
	steps []step
}

func newScript(steps ...step) *script { return &script{steps: steps} }

func (s *script) Finite() bool { return s.finite }
func (s *script) Local() bool  { return s.local }

// add appends steps, and returns all of them.
func (s *script) add(steps ...step) []step {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps = append(s.steps, steps...)
	return s.steps
}

func (s *script) Read(ctx context.Context, from []byte, out output) error {
	next, err := strconv.Atoi("0" + string(from))
	for err == nil {
		asOf := time.Now()
		switch steps := s.add(); {
		case next > len(steps):
			return fmt.Errorf("%w: the script has become shorter", source.ErrCannotResume)
		case next < len(steps):
			if err := steps[next](ctx, out); err != nil {
				return err
			}
			next++
			err = out.Checkpoint([]byte(strconv.Itoa(next)))
		case s.finite:
			return nil
		default:
			err = out.CaughtUp(asOf)
			pause.For(ctx, 5*time.Millisecond)
		}
	}
	return err
}

func (s *script) Confirm(_ context.Context, position []byte) error {
	n, err := strconv.ParseInt(string(position), 10, 64)
	s.confirmed.Store(n)
	return err
}

func emit(r sourceRecord) step {
	return func(_ context.Context, out output) error { return out.Emit(r) }
}

func emitEvent(key, value string) step {
	return emit(sourceRecord{Key: key, Value: value, Time: lastYear})
}
func emitRow(key, value string) step {
	return emit(sourceRecord{Key: key, Value: value, Snapshot: true})
}

func truncate(_ context.Context, out output) error { return out.Clear(time.Time{}) }

func garbage(_ context.Context, out output) error {
	return out.Reject("orders.csv:17", []byte("?"), errors.New("not a number"))
}

// together runs steps without a checkpoint between them.
func together(steps ...step) step {
	return func(ctx context.Context, out output) error {
		for _, s := range steps {
			if err := s(ctx, out); err != nil {
				return err
			}
		}
		return nil
	}
}

// downUntil fails until up is set.
func downUntil(up *atomic.Bool) step {
	return func(context.Context, output) error {
		if up.Load() {
			return nil
		}
		return errors.New("connection refused")
	}
}

// newSourceCluster starts a broker with an output topic and a dead-letter topic, for an app that reads only sources.
func newSourceCluster(t *testing.T) *cluster {
	c := newCluster(t).create(1, out.Name, "letters")
	c.config.IdleTimeout = 100 * time.Millisecond
	return c
}

// startAndWait returns when a process runs or has failed. Unlike with [cluster.start], the process drains when it stops.
func (c *cluster) startAndWait(t *topology.Topology) process {
	c.Helper()
	app := get(stream.New(get(t.Build())(c), c.config))(c)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx); cancel() }()
	stop := sync.OnceValue(func() error { cancel(); return <-ended })
	c.Cleanup(func() { _ = stop() })
	await.True(c, "the process starts", func() bool { return app.State() == stream.Running || app.State() == stream.Failed })
	return process{app, ctx, stop}
}

// runToEnd does what --until-end does.
func (c *cluster) runToEnd(t *topology.Topology) error {
	c.Helper()
	p := c.startAndWait(t)
	return errors.Join(p.EndInput(c.Context()), p.stop())
}

func (p process) hasProblem(kind string) bool {
	return slices.ContainsFunc(p.Health().Problems, func(p report.Problem) bool { return p.Kind == kind })
}

func (c *cluster) each(topic string, f func(*plan.Record)) {
	c.must(c.client.ReadCommitted(c.Context(), client.Partition{Topic: topic}, 0, client.LatestOffset, func(r *plan.Record) error {
		f(r)
		return nil
	}))
}

// outputValues returns the output's values, sorted.
func (c *cluster) outputValues() string {
	var values []string
	c.each("out", func(r *plan.Record) { values = append(values, string(r.Value)) })
	slices.Sort(values)
	return strings.Join(values, " ")
}

// rows returns the output's last value of each key, sorted.
func (c *cluster) rows() string {
	rows := map[string]string{}
	c.each("out", func(r *plan.Record) { rows[string(r.Key)] = string(r.Value) })
	return strings.TrimSpace(strings.Join(slices.Sorted(maps.Values(rows)), " "))
}

func (c *cluster) want(got, want string) {
	c.Helper()
	if got != want {
		c.Fatalf("got %q, want %q", got, want)
	}
}

func copyStream(s *script, opts ...topology.SourceOption) *topology.Topology {
	t := topology.New()
	t.FromSource("orders", s, opts...).To(out)
	return t
}

func copyTable(s *script) *topology.Topology {
	t := topology.New()
	t.TableFromSource("orders", s).To(out)
	return t
}

func concat(a, b string) string { return a + b }

// history appends each order, with its customer's name, to that customer's row.
func history(orders, customers *script, version int, opts ...topology.SourceOption) *topology.Topology {
	t := topology.New()
	joined := t.FromSource("orders", orders, opts...).JoinTable(t.TableFromSource("customers", customers, opts...), concat)
	add := func(a, b string) string { return a + strings.Repeat("+", version) + b }
	var rebuild []topology.TableOption
	if version > 1 { // the table's topic is compacted, so the user has to accept its latest rows
		rebuild = append(rebuild, topology.Version(version).FromRetained())
	}
	joined.GroupByKey().Reduce("history", add, rebuild...).To(out)
	return t
}
