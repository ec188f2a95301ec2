package worker

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// A worker gives up when starting its tasks anew does not help, but not because of an outage in
// which no transaction lives long enough for a commit.
func TestRestartsEnd(t *testing.T) {
	timedOut := fmt.Errorf("%w: %w", client.ErrProducerFailed, client.ErrTimedOut)
	for _, c := range []struct {
		name  string
		err   error
		every time.Duration
		want  int // of 10 tries
	}{
		{"transactions time out", timedOut, 10 * time.Second, 10},
		{"another process has the id", timedOut, time.Second, maxRestarts},
		{"a batch is refused", client.ErrProducerFailed, time.Minute, maxRestarts},
	} {
		var r restarts
		got := 0
		for at := time.Unix(1e9, 0); got < 10 && r.another(c.err, at, 10*time.Second); at = at.Add(c.every) {
			got++
		}
		if got != c.want {
			t.Errorf("%s: %d restarts, not %d", c.name, got, c.want)
		}
	}
}
