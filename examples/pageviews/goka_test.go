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
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// visitEachMinute writes a view for each minute after at, which it advances. Each view ends the previous session.
func visitEachMinute(at *time.Time) program.Part {
	return program.Go(func(ctx context.Context, r *program.Running) error {
		w := r.App.Writer(activities)
		var err error
		for ; err == nil; time.Sleep(200 * time.Millisecond) {
			*at = at.Add(time.Minute)
			view := &topology.Record[string, Activity]{Key: "ada", Value: Activity{"view", "/"}, Time: *at}
			tick := &topology.Record[string, Activity]{Value: Activity{Kind: "tick"}, Time: *at}
			err = errors.Join(w.WriteRecords(ctx, view), w.WriteToAll(ctx, tick))
		}
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
}

// goka's table includes every view that the topology has counted, even across a restart.
func TestGokaInTheApp(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sessions := 0 // also the expected view count, since each session has one view
	at := time.Now().Add(-24 * time.Hour)
	for run := range 2 {
		ctx, stop := context.WithTimeout(t.Context(), await.Timeout)
		top, _ := follow()
		p := program.New("pageviews", top, append(reports(), visitEachMinute(&at))...)
		p.Args = []string{"--data-dir", dir, "--listen", "127.0.0.1:0", "--http", ""}
		out, in := io.Pipe()
		p.Stdout = in
		p.Stderr = io.Discard
		go func() { in.CloseWithError(p.Run(ctx)) }()
		found := false
		for lines := bufio.NewScanner(out); lines.Scan(); {
			sessions++
			var total int
			_, described, _ := strings.Cut(lines.Text(), "(")
			_, err := fmt.Sscanf(described, "%d views", &total)
			if err == nil && total >= sessions { // otherwise goka needs more time
				found = true
				stop()
			}
		}
		if !found {
			t.Errorf("run %d: the topology has counted %v, and goka did not", run, sessions)
		}
		stop()
	}
}

// The goka program also runs standalone, against a Leat broker instead of Apache Kafka.
func TestGokaByItself(t *testing.T) {
	t.Parallel()
	brokers := []string{brokertest.Start(t).Addr()}
	emitter, err := goka.NewEmitter(brokers, goka.Stream(activities.Name), new(codec.String))
	if err != nil {
		t.Fatal(err)
	}
	if err := emitter.EmitSync("ada", `{"kind":"view"}`); err != nil { // creates the topic
		t.Fatal(err)
	}
	topics := goka.NewTopicManagerConfig()
	topics.Table.Replication = 1 // goka's default needs two brokers
	p, err := goka.NewProcessor(brokers, totals(), goka.WithStorageBuilder(storage.DefaultBuilder(t.TempDir())),
		goka.WithTopicManagerBuilder(goka.TopicManagerBuilderWithTopicManagerConfig(topics)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), await.Timeout)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	var total any
	for total == nil && ctx.Err() == nil {
		if err := emitter.EmitSync("ada", `{"kind":"view"}`); err != nil {
			t.Fatal(err)
		}
		if p.Recovered() {
			total, _ = p.Get("ada") // fails until goka has been assigned its partitions
		}
	}
	stop()
	if err := errors.Join(<-ended, emitter.Finish()); err != nil || total == nil {
		t.Errorf("total %v, %v", total, err)
	}
}
