package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
)

func TestTopology(t *testing.T) {
	top, _ := countLines("*.log")
	d := streamtest.New(t, top, streamtest.Partitions(2))
	in := d.SourceInput[string, string]("lines")
	out := d.Output(counts)
	minute := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	for i := range 10 {
		in.Send("a.log", fmt.Sprintf(`{"level":"info","time":%q}`, minute.Add(time.Duration(i)*10*time.Second).Format(time.RFC3339)), minute)
	}
	in.Send("a.log", "ERROR once", minute)
	in.Send("a.log", "{", minute)
	got := make(map[string]int64)
	for _, r := range out.Read() {
		got[r.Value.Level+r.Value.Minute.UTC().Format(" 15:04")] = r.Value.Lines
	}
	if len(got) != 3 || got["info 12:00"] != 6 || got["info 12:01"] != 4 || got["error 12:00"] != 1 {
		t.Errorf("counts %v", got)
	}
	if dead := d.Output(deadLetters).Read(); len(dead) != 1 || dead[0].Value != "{" {
		t.Errorf("dead letters %v", dead)
	}
}

// The program prints each error once, whether it was written while the program ran or while it was stopped.
func TestProgram(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "app.log")
	written := 0
	printed := map[string]int{}
	more := func() {
		for range 20 {
			write(t, file, fmt.Sprintf("level=info msg=fine\nlevel=error msg=%d\n{%d\n", written, written))
			written++
		}
	}
	for round := range 2 {
		more()
		ctx, stop := context.WithTimeout(t.Context(), await.Timeout)
		top, table := countLines(file)
		apps := make(chan *stream.App, 1)
		p := program.New("logs", top, append(parts(table), program.Go(func(_ context.Context, r *program.Running) error {
			apps <- r.App
			return nil
		}))...)
		p.Args = []string{"--data-dir", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--http", ""}
		out, in := io.Pipe()
		p.Stdout = in
		p.Stderr = io.Discard
		ended := make(chan error, 1)
		go func() {
			err := p.Run(ctx)
			in.Close()
			ended <- err
		}()
		total := 2 * (written + 20) // an error and a dead letter each
		for output := bufio.NewScanner(out); output.Scan(); {
			printed[output.Text()[len(time.DateTime):]]++
			if 2*written < total {
				more() // while the program runs
			}
			if len(printed) == total && ctx.Err() == nil {
				awaitCounts(ctx, t, <-apps, table, fmt.Sprintf("%8d  error  %s\n", written, file))
				stop()
			}
		}
		if err := <-ended; err != nil || len(printed) != total {
			t.Fatalf("round %d ended with %v after %d of %d lines", round, err, len(printed), total)
		}
		stop()
	}
	for line, times := range printed {
		if times != 1 {
			t.Errorf("%s was printed %d times", line, times)
		}
	}
}

// awaitCounts waits until the counts of the last hour contain want. The app can print lines before the task that counts has started.
func awaitCounts(ctx context.Context, t *testing.T, app *stream.App, table *perMinute, want string) {
	t.Helper()
	for ; ; time.Sleep(10 * time.Millisecond) {
		text, err := lastHour(ctx, app, table)
		if strings.Contains(text, want) {
			return
		}
		if err != nil {
			t.Errorf("lines of the last hour: %q, %v; want %q", text, err, want)
			return
		}
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString(text); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}
