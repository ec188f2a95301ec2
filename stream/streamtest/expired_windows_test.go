package streamtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// countsOnClose writes the final count of each window of events.
func countsOnClose(w topology.Windows) *topology.Topology {
	top := topology.New()
	top.From(eventsTopic).GroupByKey().Window(w).Count("counts", topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], n int64) (string, string) {
			return k.Key, fmt.Sprint(k.Key, "=", n)
		}).
		To(resultsTopic)
	return top
}

// Windows get no tombstones, so the changelog still has those that expired in the last commit.
func TestExpiredWindowsStayAwayAfterARestore(t *testing.T) {
	for _, next := range []int{110, 1000} { // the first moment at which the window has expired, and a later one
		s := newScenario(t, countsOnClose(topology.Tumbling(10*time.Second).Grace(0)))
		s.events.Send("a", "1", atSecond(105))
		s.events.Send("b", "2", atSecond(next))
		s.Restart()
		if all := s.WindowStore("counts", serde.String, serde.Int64).All(); len(all) != 1 {
			t.Errorf("at second %d the store has %v, want only the window of b", next, all)
		}
	}
	s := newScenario(t, countsOnClose(topology.Session(10*time.Second).Grace(0)))
	s.events.Send("a", "1", atSecond(105))
	s.events.Send("b", "2", atSecond(1000))
	s.Restart()
	if all := s.SessionStore("counts", serde.String, serde.Int64).All(); len(all) != 1 {
		t.Errorf("the store has %v, want only the session of b", all)
	}
}
