package program_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// results returns the values of a topic, sorted.
func (c *recorded) results(topic topology.Topic[string, string]) (final, provisional []string) {
	for r, err := range stream.Read(c.t.Context(), stream.Config{Bootstrap: []string{c.addr}}, topic, stream.UntilEnd()) {
		c.must(err)
		if plan.IsProvisional(r.Headers) {
			provisional = append(provisional, r.Value)
		} else {
			final = append(final, r.Value)
		}
	}
	slices.Sort(final)
	slices.Sort(provisional)
	return final, provisional
}

// The payments stop after the first second. Their partitions must hold back neither the join, nor the windows behind a repartition.
func TestUntilEndPassesQuietPartitions(t *testing.T) {
	slow.Extra(t)
	c := newRecorded(t)
	target := new(sinktest.Target[string, string])
	unpaidPerMinute := func() *topology.Topology {
		top := topology.New()
		unpaid := top.From(text("orders")).LeftJoin("paid", top.From(text("payments")), topology.Within(time.Second).Grace(0), func(order, _ string, _ bool) string { return order })
		counts := unpaid.GroupBy("by-shop", strings.ToUpper).Window(topology.Tumbling(time.Minute).Grace(0)).Count("unpaid", topology.OnWindowClose())
		lines := counts.MapRows(func(k topology.WindowedKey[string], n int64) (string, bool) {
			return fmt.Sprint(k.Window.StartTime().Minute(), ":", n), true
		}).DropWindow()
		lines.To(text("out"))
		lines.ToSink("report", target)
		return top
	}
	expect := func(want string) {
		t.Helper()
		c.deploy(unpaidPerMinute())
		if got := fmt.Sprint(c.results(text("out"))); got != want {
			t.Errorf("the final and the provisional results are %s, want %s", got, want)
		}
	}
	c.write("payments", true, "1 other x")
	c.write("orders", true, "10 a shop", "20 a shop", "70 a shop", "130 a shop")
	expect("[0:2 1:1] [2:1]")
	c.write("orders", true, "140 a shop", "190 a shop")
	expect("[0:2 1:1 2:2] [2:1 3:1]")

	var marked []string
	for _, r := range target.Records() {
		if r.Provisional {
			marked = append(marked, r.Value)
		}
	}
	if fmt.Sprint(marked) != "[2:1 3:1]" {
		t.Errorf("the sink has got the provisional results %v", marked)
	}
}

// onText calls a function for each write that contains a text.
type onText struct {
	text string
	f    func()
}

func (o onText) Write(p []byte) (int, error) {
	if strings.Contains(string(p), o.text) {
		o.f()
	}
	return len(p), nil
}

func TestUntilEndNamesAnOpenTransactionAndFailsIfStopped(t *testing.T) {
	slow.Extra(t)
	c := newRecorded(t)
	c.write("in", true, "1 a x")
	producer, err := c.client.NewProducer(t.Context(), client.ProducerConfig{TransactionalID: "open", TransactionTimeout: 10 * time.Minute})
	c.must(err)
	defer producer.Close()
	in, err := producer.Topic(t.Context(), "in")
	c.must(err)
	c.must(in.Append(1, 0, []byte("b"), []byte("y"), nil))
	c.must(producer.Flush(t.Context()))

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	log := slog.New(slog.NewTextHandler(onText{"an open transaction of a producer", stop}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	p := program.New("app", copying(strings.Fields), program.Logger(log))
	p.Args = []string{"--until-end", "--bootstrap", c.addr, "--data-dir", c.dir, "--http", ""}
	p.Stdout = io.Discard
	p.Stderr = io.Discard
	if err := p.Run(ctx); err == nil || !strings.Contains(err.Error(), "stopped before the end of the input") {
		t.Errorf("the error is %v", err)
	}
}
