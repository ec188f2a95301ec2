package cli

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The command, the health and the metrics report dead letters until they are dealt with, whatever happens to the processes.
func TestDeadLettersAreAProblemWhileTheyWait(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	l := newLeat(t)
	id, in, dead := name("shop"), name("in"), name("dead")
	for _, topic := range []string{in, dead} {
		l.run("", "topic", "create", topic, "--partitions", "2", "--replication-factor", "1")
	}
	top := topology.New(topology.OnError(topology.DeadLetter(dead)))
	top.From(topology.NewTopic(in, serde.String, serde.String)).PeekRecord(func(*topology.Record[string, string]) error {
		return errors.New("refused")
	}, topology.Named("check"))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var app *stream.App
	var metrics *prometheus.Registry
	start := func() (stop func()) {
		metrics = prometheus.NewRegistry()
		if app, err = stream.New(p, stream.Config{AppID: id, Bootstrap: []string{l.addr}, Metrics: metrics}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { t.Log("the app has ended:", app.Run(ctx)) })
		return func() { cancel(); running.Wait() }
	}
	expect := func(want string) {
		t.Helper()
		await.True(t, "the health has the problem "+want, func() bool {
			got := app.Health().Problems
			return len(got) == 0 && want == "" || len(got) == 1 && got[0].Title == want
		})
		text := l.run("", "app", "describe", id)
		series, err := testutil.GatherAndCount(metrics, "leat_stream_problem")
		if some := want != ""; err != nil || (series == 1) != some || !strings.Contains(text, want) ||
			strings.Contains(text, "check: refused") != some || strings.Contains(text, "leat app redrive") != some {
			t.Errorf("want %q, got %d series (%v) and\n%s", want, series, err, text)
		}
	}
	stop := start()
	l.run("a\nb\nc\n", "produce", in)
	l.run("not a dead letter\n", "produce", dead)
	expect("Topic " + dead + " has 3 waiting dead letters")
	stop()

	defer start()()
	expect("Topic " + dead + " has 3 waiting dead letters")
	l.run("d\n", "produce", in)
	expect("Topic " + dead + " has 4 waiting dead letters")
	l.run("", "app", "redrive", dead, "--discard")
	expect("")
}
