package stream_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/topology"
)

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// briefly returns a context for a query that can never succeed.
func briefly(t *testing.T) context.Context { return within(t, 10*time.Millisecond) }

// afterAll makes a query include all records of a topic with two partitions.
func (c *cluster) afterAll(topic string) stream.QueryOption {
	var ends []stream.Position
	for p := range int32(2) {
		end := must(c.client.ListOffset(c.t.Context(), client.Partition{Topic: topic, Partition: p}, client.LatestOffset))(c.t)
		ends = append(ends, stream.Position{Topic: topic, Partition: p, Offset: end})
	}
	return stream.After(ends...)
}

func TestRangeContinuesWhenItsTaskMoves(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("rows", 2)
	var table *topology.Table[string, string]
	p := planOf(t, func(from func(string) texts) { table = from(in).ToTable("rows") })
	var rows []plan.Record
	var want, got []string
	for i := range 4 * query.PageRows {
		want = append(want, fmt.Sprintf("%04d", i))
		rows = append(rows, row(want[i], "v", 1))
	}
	stays, leaves := c.start(p, nil), c.start(p, nil)
	c.processes(2)
	c.produce(in, rows...)
	for e, err := range stays.Table(table).All(within(t, await.Timeout), c.afterAll(in)) {
		if err != nil {
			t.Fatal(err)
		}
		if got == nil {
			leaves.stopped()
		}
		got = append(got, e.Key)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the keys are %v", got)
	}
}

func TestQueriesThroughoutACutover(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	other := r.topic("other", 1)
	start := func(version int) (app *running, expect func(kept, rebuilt string)) {
		var tables [2]*topology.Table[string, string]
		app = r.start(planOf(t, func(from func(string) texts) {
			if version > 1 { // this renumbers the tasks
				from(other).To(textTopic(r.events))
			}
			byValue := from(r.in).GroupBy("by-value", topology.Identity)
			tables[0] = byValue.Reduce("kept", concatenate)
			tables[1] = byValue.Aggregate("rebuilt", func(all, _ string) string { return fmt.Sprint(all, version) }, topology.Version(version))
		}), nil)
		return app, func(kept, rebuilt string) {
			t.Helper()
			r.produce(r.in, row("k", "a", 1))
			for i, want := range []string{kept, rebuilt} {
				got, err := list(app.Table(tables[i]).All(within(t, await.Timeout), r.afterAll(r.in), stream.MaxStaleness(time.Minute)), plain)
				if err != nil || !slices.Equal(got, []string{"a:" + want}) {
					t.Fatalf("version %d answers %q, want %q (%v)", version, got, want, err)
				}
			}
		}
	}
	old, expectOld := start(1)
	start(1) // so that the two new processes have no majority until an old one stops
	r.processes(2)
	expectOld("a", "1")
	_, expectNew := start(2)
	expectNew("aa", "22")
	_, expectAnother := start(2)
	expectAnother("aaa", "222")
	expectOld("aaaa", "1111")
	old.stopped()
	expectNew("aaaaa", "22222")
	expectAnother("aaaaaa", "222222")
}

func TestQueriesDoNotWaitForAMisconfiguredPort(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	withTLS := func() stream.QueryPort {
		files := newCertificate(t)
		return stream.QueryPort{KeyStore: files.KeyStore, TrustStore: files.TrustStore}
	}
	for want, ports := range map[string][2]stream.QueryPort{
		"status 401":    {{Token: queryToken}, {Token: queryToken + "2"}},
		"no query port": {{}, {Listen: "off"}},
		"uses TLS":      {withTLS(), {}},
		"TrustStore":    {withTLS(), withTLS()},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			in := c.topic("rows", 2)
			var table *topology.Table[string, string]
			p := planOf(t, func(from func(string) texts) { table = from(in).ToTable("rows") })
			asks := c.start(p, func(cfg *stream.Config) { cfg.Query = ports[0] })
			owner := c.start(p, func(cfg *stream.Config) { cfg.Query = ports[1] })
			await.True(t, "each process has a task", func() bool { return len(asks.Health().Tasks) == 1 && len(owner.Health().Tasks) == 1 })
			ctx := within(t, await.Timeout)
			if _, err := list(asks.Table(table).All(ctx), plain); ctx.Err() != nil || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("the error is %v", err)
			}
		})
	}
}
