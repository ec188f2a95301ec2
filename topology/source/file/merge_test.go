package file

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// newTimedScene returns a scene in which a line's number is its event time in seconds.
func newTimedScene(t *testing.T) *scene {
	s := newScene(t)
	s.out.host.EventTime = func(value any, _ time.Time) (time.Time, bool) {
		seconds, err := strconv.ParseInt(value.(string), 10, 64)
		return time.Unix(seconds, 0), err == nil
	}
	s.restart()
	return s
}

// activate makes a file look as if it were being written, for long enough to outlast a slow test.
func (s *scene) activate(name string) {
	soon := time.Now().Add(quietTime - time.Second)
	must(s.t, os.Chtimes(filepath.Join(s.dir, name), soon, soon))
}

func TestBacklogIsMergedByEventTime(t *testing.T) {
	for script, want := range map[string]string{
		"add a.log 1,4,5,; add b.log 2,3,6,":                                     "1 2 3 4 5 6",
		"gzip a.log.2.gz 1,3,; add a.log.1 5,; add a.log 7,; add b.log 2,4,6,8,": "1 2 3 4 5 6 7 8",
		"add a.log 1,; add b.log 2,; read; restart; add a.log 4,; add b.log 3,":  "1 2 3 4",
		"add a.log 1,5,2,6,; add b.log 3,4,":                                     "1 3 4 5 2 6",
		"add a.log 1,x,4,; add b.log y,2,3,":                                     "1 x y 2 3 4",
		"add a.log 1,999999999,3,; add b.log 2,4,":                               "1 2 999999999 3 4",
		"add a.log 999999999,1,3,; add b.log 2,4,":                               "999999999 1 2 3 4",
		"add a.log 1,999999997,999999999,; add b.log 2,999999998,":               "1 2 999999997 999999998 999999999",
	} {
		t.Run(script, func(t *testing.T) {
			s := newTimedScene(t)
			must(t, s.run(script+"; read"))
			s.expect(want)
		})
	}
}

func TestMergeResumesFromEveryCheckpoint(t *testing.T) {
	const lines = checkpointBytes / 4
	s := newTimedScene(t)
	var texts [3]strings.Builder
	for i := range lines {
		fmt.Fprintf(&texts[i%3], "%09d,", i)
	}
	must(t, s.run("add a.log "+texts[0].String()+"; gzip b.log.1.gz "+texts[1].String()+"; add c.log "+texts[2].String()))
	checkpoints := map[string]int{}
	s.out.onEmit = func() {
		if last := string(s.out.position); last != "" && checkpoints[last] == 0 {
			checkpoints[last] = len(s.out.lines) - 1
		}
	}
	must(t, s.do("read"))
	s.out.onEmit = nil
	all := s.out.lines
	if len(all) != lines || !slices.IsSorted(all) || len(checkpoints) < 2 {
		t.Fatalf("got %d lines and %d checkpoints, sorted: %t", len(all), len(checkpoints), slices.IsSorted(all))
	}
	for position, done := range checkpoints {
		s.out.position = []byte(position)
		s.out.lines = nil
		must(t, s.run("restart; read"))
		if !slices.Equal(s.out.lines, all[done:]) {
			t.Errorf("after line %d, got %d more lines", done, len(s.out.lines))
		}
	}
}

func TestOnlyActiveFilesHoldBackTime(t *testing.T) {
	s := newTimedScene(t)
	must(t, s.run("add a.log 1,; add b.log 2,4,"))
	s.activate("a.log")
	must(t, s.run("read; restart; read"))
	s.expect("1")
	first := s.reader.last
	if !first.caughtUp.IsZero() {
		t.Fatal("the source has caught up although lines are waiting")
	}

	must(t, s.run("mv a.log a.log.1; add a.log.1; add a.log; add b.log 6,"))
	s.activate("a.log")
	must(t, s.do("read"))
	s.expect("1")

	must(t, s.do("add a.log 3,5,"))
	s.activate("a.log")
	must(t, s.do("read"))
	s.expect("1 2 3 4 5")
	if !s.reader.last.caughtUp.Equal(first.began) {
		t.Fatal("the source hasn't caught up with the pass whose lines it has emitted")
	}
	s.reader.backlog.since = s.clock
	must(t, s.do("read"))
	s.expectProblem("a.log are behind")

	must(t, s.run("add a.log; read")) // makes the file old, and so idle
	s.expect("1 2 3 4 5 6")
	s.expectProblem("")

	must(t, s.run("gzip c.log.1.gz 7,; add b.log 8,"))
	s.activate("c.log.1.gz")
	must(t, s.do("read"))
	s.expect("1 2 3 4 5 6 7 8")
}

func TestLogWithoutEventTimesStopsHoldingBackTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTimedScene(t)
		write := func(text string) {
			must(t, s.do("add a.log "+text))
			s.activate("a.log")
			must(t, s.run("read; read"))
		}
		must(t, s.do("add b.log 2,"))
		write("1,x,")
		s.expect("1 x")
		time.Sleep(quietTime + time.Second)
		write("y,")
		s.expect("1 x y 2")
		must(t, s.do("add b.log 4,"))
		write("3,")
		s.expect("1 x y 2 3")
	})
}
