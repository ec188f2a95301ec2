package streamtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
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

// A broken commit can move the event time far beyond the retention. The task then starts again at the time before it, and
// needs the rows that had not expired at that time. Each result comes twice, because the test cannot lose the first one.
func TestBrokenCommitExpiresNothing(t *testing.T) {
	joined := topology.New()
	events := joined.From(eventsTopic)
	none := events.Filter(func(string) bool { return false })
	events.LeftJoin("pairs", none, topology.Within(10*time.Second), func(v, _ string, _ bool) string { return v }).To(resultsTopic)
	for name, test := range map[string]struct {
		top  *topology.Topology
		next int // the time of the record of the broken commit, in seconds
		want string
	}{
		"tumbling":                  {countsOnClose(topology.Tumbling(10 * time.Second)), 1000, "a=1"},
		"session":                   {countsOnClose(topology.Session(10 * time.Second)), 1000, "a=1"},
		"sliding":                   {countsOnClose(topology.Sliding(10 * time.Second)), 1000, "a=1"},
		"join":                      {joined, 1000, "1"},
		"join within its retention": {joined, 116, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, test.top, streamtest.ManualCommit())
			s.events.Send("a", "1", atSecond(105))
			s.expect()
			s.events.Send("b", "2", atSecond(test.next))
			s.CrashInCommit()
			s.expect(test.want, test.want)
			s.Restart()
			s.expect()
		})
	}
}

func TestDistinctRemembersKeysOverABrokenCommit(t *testing.T) {
	s := newScenario(t, distinctEvents(), streamtest.ManualCommit())
	s.events.Send("a", "1", atSecond(105))
	s.expect("1")
	s.events.Send("a", "duplicate", atSecond(106))
	s.events.Send("b", "2", atSecond(1000))
	s.CrashInCommit()
	s.expect("2", "2")
}

// Windows get no tombstones, so the changelog still has those that expired in the last commit.
func TestExpiredWindowsStayAwayAfterARestore(t *testing.T) {
	for _, next := range []int{110, 1000} { // the first moment at which the window has expired, and a later one
		s := newScenario(t, countsOnClose(topology.Tumbling(10*time.Second)))
		s.events.Send("a", "1", atSecond(105))
		s.events.Send("b", "2", atSecond(next))
		s.Restart()
		if all := s.WindowStore("counts", serde.String, serde.Int64).All(); len(all) != 1 {
			t.Errorf("at second %d the store has %v, want only the window of b", next, all)
		}
	}
	s := newScenario(t, countsOnClose(topology.Session(10*time.Second)))
	s.events.Send("a", "1", atSecond(105))
	s.events.Send("b", "2", atSecond(1000))
	s.Restart()
	if all := s.SessionStore("counts", serde.String, serde.Int64).All(); len(all) != 1 {
		t.Errorf("the store has %v, want only the session of b", all)
	}
}
