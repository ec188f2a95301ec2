package main

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// Samples out of order belong to their windows, but not after the grace period. A crash changes nothing.
func TestSummarize(t *testing.T) {
	d := streamtest.New(t, summarize())
	in, out := d.Input(samples), d.Output(summaries)
	for i, second := range []int{1, 9, 11, 5, 12, 7} { // 7 is late: the first window closes at 12
		in.Send("load", float64(second), noon.Add(time.Duration(second)*time.Second))
		if i == 2 {
			d.Crash()
		}
	}
	got := map[time.Time]Summary{}
	for _, r := range out.Read() {
		got[r.Key.StartTime()] = r.Value
	}
	first, second := got[noon], got[noon.Add(size)]
	if want := (Summary{3, 1, 5, 9}); first != want {
		t.Errorf("first window: %v, want %v", first, want)
	}
	if want := (Summary{2, 11, 11.5, 12}); second != want {
		t.Errorf("second window: %v, want %v", second, want)
	}
}

// The program measures this machine and serves the result.
func TestProgram(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	shown := false
	p := program.New("hostmetrics", summarize(), append(parts(), program.Go(func(ctx context.Context, r *program.Running) error {
		defer stop()
		for ; !shown && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			resp, err := http.Get(r.URL + "/windows")
			if err != nil {
				return err
			}
			var metrics map[string][]window
			if resp.StatusCode == http.StatusOK {
				err = json.NewDecoder(resp.Body).Decode(&metrics)
			}
			resp.Body.Close()
			if err != nil {
				return err
			}
			shown = len(metrics["memory GB"]) > 0
		}
		return nil
	}))...)
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"}
	if err := p.Run(ctx); err != nil || !shown {
		t.Errorf("memory on the page: %v; the program ended with %v", shown, err)
	}
}
