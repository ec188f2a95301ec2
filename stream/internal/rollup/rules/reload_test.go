package rules

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/rollup"
)

func TestReload(t *testing.T) {
	t.Parallel()
	down := startTarget(t, func(w http.ResponseWriter, _ string) bool { w.WriteHeader(http.StatusServiceUnavailable); return true })
	const head = "receive: {listen: ADDRESS}\nsamples: {partitions: 1}\nwait: {grace: 100ms}\nrules:\n- {name: kept, match: x, every: 1s, outputs: count}\n"
	const added, kept = "- {name: added, match: x, every: 1s, outputs: count}\n", "kept:x:count1s{}"
	send := "send: {topic: true, remote_write: {url: " + down.url + "}}\n"
	r := start(t, head+send)

	// The sender never repeats a request. Each window gets two samples.
	ctx, stop := context.WithCancel(t.Context())
	var sender sync.WaitGroup
	defer sender.Wait()
	defer stop()
	sender.Go(func() {
		at := time.Now().Add(-50 * time.Minute).Truncate(time.Second)
		for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
			at = at.Add(500 * time.Millisecond)
			if err := r.send(rollup.Sample{Labels: rollup.NewLabels("x", nil), Time: at}); err != nil {
				t.Errorf("a request has failed: %v", err)
			}
		}
	})
	check := func(series, successful string) {
		t.Helper()
		before := len(resultsOf(t, r.bootstrap)[series])
		await.True(t, "there are more results of "+series, func() bool { return len(resultsOf(t, r.bootstrap)[series]) > before })
		if !strings.Contains(r.page("/metrics"), "\nleat_program_last_reload_successful "+successful) {
			t.Errorf("the metric of the reload is not %s", successful)
		}
		if health := r.page("/health"); strings.Contains(health, "failed-reload") != (successful == "0") {
			t.Errorf("the metric is %s, but the health is %s", successful, health)
		}
	}
	check(kept, "1")
	r.reload(head+"- {name: bad, interval: 1s}\n"+send, "did you mean every")
	r.reload("name: other\n"+head+send, "cannot change in a reload")
	check(kept, "0")
	r.reload(head+added+send, "reloaded")
	check("added:x:count1s{}", "1")
	r.reload(head+added+"send: {topic: true}", "the reload has failed") // results wait for the server
	check("added:x:count1s{}", "0")
	r.reload(head+added+"send: {topic: true, dropped: [remote-write]}", "reloaded")
	check("added:x:count1s{}", "1")
	results := resultsOf(t, r.bootstrap)[kept]
	for i, s := range results {
		if s.Value != 2 || s.Time.Sub(results[0].Time) != time.Duration(i)*time.Second {
			t.Fatalf("result %d is %+v", i, s)
		}
	}
}
