package stream_test

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
)

type collectorSettings struct{ limit, percent uint64 }

func readCollectorSettings() collectorSettings {
	samples := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return collectorSettings{samples[0].Value.Uint64(), samples[1].Value.Uint64()}
}

// The test changes the process's settings, so it is not parallel.
func TestOnlyTuneGCChangesTheCollector(t *testing.T) {
	slow.Extra(t)
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // TuneGC changes only the default
	before := readCollectorSettings()
	if before.limit != math.MaxInt64 {
		t.Skip("GOMEMLIMIT is set")
	}
	c := newCluster(t)
	in, out := c.topic("lines", 1), c.topic("counts", 1)
	for _, tunes := range []bool{false, true} {
		app := c.start(wordCount(t, in, out), func(cfg *stream.Config) { cfg.TuneGC = tunes })
		app.reach(stream.Running)
		during := readCollectorSettings()
		app.stopped()
		after := readCollectorSettings()
		if changed := during != before; changed != tunes || after != before {
			t.Errorf("with TuneGC %v, the settings went from %+v to %+v and then %+v", tunes, before, during, after)
		}
	}
}
