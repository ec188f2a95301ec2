package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
)

// A failed job is retried after 1, 2, 4 and 8 seconds, even across restarts and crashes, and then set aside. It doesn't
// hold up other jobs.
func TestTopology(t *testing.T) {
	d := streamtest.New(t, queueTopology(func(_ string, j Job, attempt int) error {
		if j.To == "nobody" || (j.To == "busy" && attempt < 3) {
			return errors.New(j.To)
		}
		return nil
	}), streamtest.Partitions(2))
	newJobs := d.Input(jobs)
	done := d.Output(done)
	failed := d.Output(failed)
	begin := d.Now()
	newJobs.Send("1", Job{To: "nobody"}, begin)
	newJobs.Send("2", Job{To: "busy"}, begin)
	newJobs.Send("3", Job{To: "ada"}, begin)
	newJobs.SendNull("4", begin)
	if err := newJobs.SendRaw([]byte("5"), []byte("no job"), begin); err != nil {
		t.Fatal(err)
	}
	if got := done.Read(); len(got) != 1 || got[0].Key != "3" || got[0].Value.Attempts != 1 {
		t.Errorf("done at once: %v", got)
	}
	doneAt, failedAt := map[string]time.Duration{}, map[string]time.Duration{}
	for second := range 40 {
		d.Advance(time.Second)
		if second%3 == 1 {
			d.Crash()
		}
		for _, r := range done.Read() {
			if doneAt[r.Key] != 0 || r.Value.Attempts != 3 || r.Value.Error != "" {
				t.Errorf("%s was done at %v and %v", r.Key, doneAt[r.Key], r)
			}
			doneAt[r.Key] = r.Time.Sub(begin)
		}
		for _, r := range failed.Read() {
			if failedAt[r.Key] != 0 || r.Value.Attempts != maxAttempts || r.Value.Error != "nobody" {
				t.Errorf("%s failed at %v and %v", r.Key, failedAt[r.Key], r)
			}
			failedAt[r.Key] = r.Time.Sub(begin)
		}
	}
	if len(doneAt) != 1 || doneAt["2"] != 3*time.Second || len(failedAt) != 1 || failedAt["1"] != 15*time.Second {
		t.Errorf("done %v, failed %v", doneAt, failedAt)
	}
}

// Jobs that are still waiting when the program stops are retried after its next start, and each job has one result.
func TestRestart(t *testing.T) {
	slow.Test(t)
	dir := t.TempDir()
	ended := map[string]bool{}
	run := func(interval string, enough func(line string) bool) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		p := program.New("queue", queueTopology(deliver), parts...)
		p.Args = []string{"--interval", interval, "--data-dir", dir, "--listen", "127.0.0.1:0", "--http", ""}
		out, in := io.Pipe()
		p.Stdout = in
		p.Stderr = io.Discard
		go func() { in.CloseWithError(p.Run(ctx)) }()
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			if id := strings.Fields(lines.Text())[1]; ended[id] {
				t.Errorf("job %s has two results", id)
			} else {
				ended[id] = true
			}
			if enough(lines.Text()) {
				stop()
			}
		}
		if err := lines.Err(); err != nil || !errors.Is(ctx.Err(), context.Canceled) {
			t.Fatalf("the program ended with %v, %v after %d jobs", err, ctx.Err(), len(ended))
		}
	}
	run("10ms", func(string) bool { return len(ended) >= 20 })
	run("0", func(line string) bool { return !strings.HasSuffix(line, "attempt 1") })
}
