package stream_test

import (
	"testing"

	"github.com/leatlog/leat/stream"
)

// The broker crashes and restarts twice while the app is running. The app loses no records, and its idempotent
// producer duplicates none, so the counts are exact.
func TestAppOutlivesItsBroker(t *testing.T) {
	t.Parallel()
	b, c := newOutageCluster(t)
	in, out := c.topic("lines", 4), c.topic("counts", 4)
	app := c.start(wordCount(t, in, out), func(cfg *stream.Config) { cfg.Dialer = b.Dial })
	app.reach(stream.Running)
	r := c.reader(out)
	got := newCounts()
	for round := range int64(3) {
		c.produce(in, lines("wN", 500)...)
		if round < 2 {
			b.Kill()
			b.Restart()
		}
		got.reach(r, 50*(round+1), tenWords...)
	}
	app.stopped()
}
