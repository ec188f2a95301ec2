package stream_test

import (
	"testing"

	"github.com/leatlog/leat/stream"
)

// The broker dies in the middle, twice, and comes back: the app goes on, over
// in-memory connections, and loses nothing. An idempotent producer that goes on
// doubles nothing either, so the counts are exact.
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
