package main

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// TestMain runs the topology instead of the tests in the processes that TestKilled starts.
func TestMain(m *testing.M) {
	if os.Getenv("HOSTMETRICS_CHILD") != "" {
		program.Main("hostmetrics", summarize(), program.Configure(func(c *stream.Config) {
			c.CommitInterval = time.Millisecond // so that most kills interrupt a commit
		}))
	}
	os.Exit(m.Run())
}

// The program with its broker is killed again and again, while samples are written. Each sample counts exactly once.
func TestKilled(t *testing.T) {
	t.Parallel()
	address, dir := brokertest.FreeAddress(t), t.TempDir()
	run := func() (kill func()) {
		c := exec.Command(os.Args[0], "--data-dir", dir, "--listen", address, "--http", "127.0.0.1:0")
		c.Env, c.Stderr = append(os.Environ(), "HOSTMETRICS_CHILD=1"), t.Output()
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		return func() {
			_ = c.Process.Kill() // kill -9
			_ = c.Wait()
		}
	}
	kill := run()
	defer func() { kill() }()

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	config := stream.Config{AppID: "test", Bootstrap: []string{address}}
	w, err := stream.NewWriter(config, samples)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	want := map[topology.WindowedKey[string]]Summary{}
	begin := time.Now().Truncate(size)
	kills, between := slow.Size(2, 5), slow.Size(100, 600)
	for i := range kills * between {
		at := begin.Add(time.Duration(i) * size / 100)
		sample := &topology.Record[string, float64]{Key: "load", Value: rand.Float64(), Time: at}
		err := w.WriteRecords(ctx, sample)
		for i == 0 && err != nil && ctx.Err() == nil { // the program has not created the topic yet
			err = w.WriteRecords(ctx, sample)
		}
		if err != nil {
			t.Fatal(err)
		}
		start := at.Truncate(size).UnixMilli()
		key := topology.WindowedKey[string]{Key: "load", Window: topology.Window{Start: start, End: start + size.Milliseconds()}}
		want[key] = want[key].add(sample.Value)
		if i%between == between-1 {
			kill()
			kill = run()
		}
	}
	got := map[topology.WindowedKey[string]]Summary{}
	for r, err := range stream.Read(ctx, config, summaries) {
		if err != nil {
			t.Fatal(err)
		}
		if n := r.Value.Count; n <= got[r.Key].Count || n > want[r.Key].Count {
			t.Fatalf("%v: %v came after %v, want %v at last", r.Key, r.Value, got[r.Key], want[r.Key])
		}
		got[r.Key] = r.Value
		if maps.Equal(got, want) {
			return
		}
	}
	t.Errorf("got  %v\nwant %v", got, want)
}
