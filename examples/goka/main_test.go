package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"
	"github.com/lovoo/goka/storage"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestCountPerWindow(t *testing.T) {
	d := streamtest.New(t, countPerWindow())
	in := d.Input(clicks)
	out := d.Output(perWindow)
	start := d.Now().Truncate(window)
	for _, after := range []time.Duration{0, time.Second, window, 3 * window} {
		in.Send("ada", "click", start.Add(after))
	}
	got := out.Read()
	if len(got) != 2 || got[0].Value != 2 || got[1].Value != 1 || !got[1].Key.StartTime().Equal(start.Add(window)) {
		t.Errorf("got %v", got)
	}
}

// hurry writes clicks whose timestamps run ahead of the clock, so that windows close early. It advances at.
func hurry(at *time.Time) program.Part {
	return program.Go(func(ctx context.Context, r *program.Running) error {
		var err error
		for ; err == nil; time.Sleep(200 * time.Millisecond) {
			*at = at.Add(window)
			err = r.App.Writer(clicks).WriteRecords(ctx, &topology.Record[string, string]{Key: "ada", Value: "click", Time: *at})
		}
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
}

// goka's table gets all clicks that the topology has counted, also those before a restart.
func TestProgram(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	counted := map[string]int{} // clicks by user
	ahead := time.Now()
	for run := range 2 {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		all := parts()
		if !slow.Enabled() {
			all = append(all, hurry(&ahead))
		}
		p := program.New("goka", countPerWindow(), all...)
		p.Args = []string{"--data-dir", dir, "--listen", "127.0.0.1:0", "--http", ""}
		out, in := io.Pipe()
		p.Stdout = in
		p.Stderr = io.Discard
		go func() { in.CloseWithError(p.Run(ctx)) }()
		found := false
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var at, user, size string
			var n, total int
			_, err := fmt.Sscanf(strings.ReplaceAll(lines.Text(), ",", ""), "%s %s %d clicks in %s %d in total", &at, &user, &n, &size, &total)
			counted[user] += n
			if err == nil && total >= counted[user] { // otherwise goka needs more time
				found = true
				stop()
			}
		}
		if !found {
			t.Errorf("run %d: the topology has counted %v, and goka did not", run, counted)
		}
		stop()
	}
}

// The goka program also runs without an app, on a broker of Leat instead of Apache Kafka.
func TestByItself(t *testing.T) {
	t.Parallel()
	brokers := []string{brokertest.Start(t).Addr()}
	emitter, err := goka.NewEmitter(brokers, goka.Stream(clicks.Name), new(codec.String))
	if err != nil {
		t.Fatal(err)
	}
	if err := emitter.EmitSync("ada", "click"); err != nil { // creates the topic
		t.Fatal(err)
	}
	topics := goka.NewTopicManagerConfig()
	topics.Table.Replication = 1 // goka's default needs two brokers
	p, err := goka.NewProcessor(brokers, totals(), goka.WithStorageBuilder(storage.DefaultBuilder(t.TempDir())),
		goka.WithTopicManagerBuilder(goka.TopicManagerBuilderWithTopicManagerConfig(topics)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	var total any
	for total == nil && ctx.Err() == nil {
		if err := emitter.EmitSync("ada", "click"); err != nil {
			t.Fatal(err)
		}
		if p.Recovered() {
			total, _ = p.Get("ada") // fails until it has its partitions
		}
	}
	stop()
	if err := errors.Join(<-ended, emitter.Finish()); err != nil || total == nil {
		t.Errorf("total %v, %v", total, err)
	}
}
