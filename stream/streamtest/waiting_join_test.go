package streamtest_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func withRow(event, row string) string {
	if event == "bad" {
		panic("a bad event")
	}
	return event + "+" + row
}

// waitingJoin writes joined records, unmatched records and dead letters to one topic.
func waitingJoin() *topology.Topology {
	top := topology.New()
	joined, unmatched := top.From(eventsTopic).JoinTableWithin("waiting", top.From(rowsTopic).ToTable("rows"),
		10*time.Second, withRow, topology.OnError(topology.DeadLetter(resultsTopic.Name)))
	joined.Merge(unmatched).To(resultsTopic)
	return top
}

func TestWaitingJoin(t *testing.T) {
	s := newScenario(t, waitingJoin())
	s.events.Send("ann", "1", atSecond(0))
	s.events.Send("bob", "2", atSecond(1))
	s.Crash()
	s.expect()
	s.Driver.Input(rowsTopic).Send("ann", "Oslo", atSecond(5))
	s.expect("1+Oslo")
	s.events.Send("ann", "3", atSecond(11))
	s.expect("3+Oslo")
	s.events.Send("eve", "4", atSecond(12))
	s.expect("2")
	s.Advance(9 * time.Second)
	s.Restart()
	s.expect()
	s.Advance(time.Second)
	s.expect("4")
}

func TestWaitingJoinReadsItsInputBeforeItGivesUp(t *testing.T) {
	s := newScenario(t, waitingJoin(), streamtest.ManualCommit())
	headers := []topology.Header{{Key: "trace", Value: []byte("7")}, {Key: "null"}}
	s.events.Send("ann", "1", atSecond(1), headers...)
	s.Commit()
	s.Driver.Input(rowsTopic).Send("ann", "Oslo", atSecond(2))
	s.Crash()
	s.Advance(time.Hour)
	s.Commit()
	if got := s.results.Read(); len(got) != 1 || got[0].Value != "1+Oslo" || !got[0].Time.Equal(atSecond(1)) || !reflect.DeepEqual(got[0].Headers, headers) {
		t.Errorf("results %#v", got)
	}
}

func TestWaitingJoinFindsTheRecordAtFault(t *testing.T) {
	s := newScenario(t, waitingJoin())
	for _, event := range []string{"1", "bad", "2"} {
		s.events.Send("ann", event, atSecond(1))
	}
	s.Driver.Input(rowsTopic).Send("ann", "Oslo", atSecond(2))
	s.events.Send("ann", "bad", atSecond(3))
	s.expect("1+Oslo", "bad", "2+Oslo", "bad")
}

func TestWaitingJoinCountsUnreadRecords(t *testing.T) {
	top := topology.New()
	table := top.From(rowsTopic).ToVersionedTable("rows", time.Hour)
	joined, _ := top.From(eventsTopic).JoinTableWithin("waiting", table, time.Minute, withRow)
	joined.To(resultsTopic)
	s := newScenario(t, top)
	s.events.Send("ann", "before the row", atSecond(1))
	s.events.Send("ann", "1", atSecond(3))
	s.Driver.Input(rowsTopic).Send("ann", "Oslo", atSecond(2))
	s.Advance(time.Minute)
	s.expect("1+Oslo")
	if n := s.Dropped("waiting", "unmatched"); n != 1 {
		t.Errorf("%d unmatched records, want 1", n)
	}
}

func TestWaitingJoinAgainstModel(t *testing.T) {
	slow.Extra(t)
	compareWithBatch(t, waitingJoin, func(s *scenario, random *rand.Rand, disturb func()) map[string][]string {
		rows := s.Driver.Input(rowsTopic)
		rowAt := map[string]int{}
		events := map[string][]int{}
		for at := 1; at < 300; at++ {
			key := fmt.Sprint(at/10 + random.IntN(4))
			s.events.Send(key, fmt.Sprint(at), atSecond(at))
			events[key] = append(events[key], at)
			key = fmt.Sprint(at/10 + random.IntN(4))
			if rowAt[key] == 0 && random.IntN(5) == 0 {
				rows.Send(key, "row", atSecond(at).Add(time.Millisecond))
				rowAt[key] = at
			}
			disturb()
		}
		s.Commit() // after a crash, the last records must arrive again before the clock moves
		s.Advance(10 * time.Second)
		want := map[string][]string{}
		for key, times := range events {
			for _, at := range times {
				result := fmt.Sprint(at)
				if rowAt[key] > 0 && rowAt[key] < at+10 {
					result += "+row"
				}
				want[key] = append(want[key], result)
			}
		}
		return want
	})
}
