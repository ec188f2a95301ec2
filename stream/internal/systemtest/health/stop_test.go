package health_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

func TestStopReportsAHungFunctionAndGivesUp(t *testing.T) {
	for name, stopAfter := range map[string]time.Duration{"before the report": 10 * second, "after the report": 45 * second} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *rig) {
				r.From(in).Peek(r.taking(2*minute), topology.Named("geocode")).GroupByKey().Count("count")
				r.write("in", 1, plain)
				built, err := r.Build()
				r.must(err)
				app, err := stream.New(built, r.cfg)
				r.must(err)
				ctx, stop := context.WithTimeout(r.ctx, stopAfter)
				defer stop()
				ended := make(chan error, 1)
				go func() { ended <- app.Run(ctx) }()

				r.sleep(stopAfter + 38*second)
				if got := app.Health().Problems; len(got) != 1 || got[0].Subject != "geocode" || got[0].Stack == "" {
					r.Errorf("the stopping process reports %+v", got)
				}
				err = <-ended
				if err == nil || !strings.Contains(err.Error(), `operator "geocode" on topic in, offset 0`) || r.after(stopAfter+50*second) {
					r.Errorf("Run returned %v after %v", err, time.Since(r.began))
				}
				r.sleep(2 * minute) // the function returns, and the app must leave no goroutine behind
			})
		})
	}
}
