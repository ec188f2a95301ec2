package main

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/program"
)

// The program measures this machine and serves the results.
func TestProgram(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	shown := false
	p := program.New("rollups", aggregate(), append(parts(), program.Go(func(ctx context.Context, r *program.Running) error {
		defer stop()
		for ; !shown && ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			resp, err := http.Get(r.URL + "/results")
			if err != nil {
				return err
			}
			var series map[string][]point
			if resp.StatusCode == http.StatusOK {
				err = json.NewDecoder(resp.Body).Decode(&series)
			}
			resp.Body.Close()
			if err != nil {
				return err
			}
			shown = len(series["range:memory_used_bytes:avg2s"]) > 0 && len(series[`mode:cpu_seconds_total:rate2s{mode="user"}`]) > 0
		}
		return nil
	}))...)
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"}
	if err := p.Run(ctx); err != nil || !shown {
		t.Errorf("results on the page: %v; the program ended with %v", shown, err)
	}
}
