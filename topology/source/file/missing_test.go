package file

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// Without evidence of unread lines, a missing file causes a warning but no problem.
func TestMissingFileWarnings(t *testing.T) {
	for name, c := range map[string]struct {
		script   string
		warnings int
	}{
		"finished file":       {"add a.log 1,; add b.log 2,; read; rm a.log", 1},
		"newest dated file":   {"add a.log.2026-01-30 1,; add a.log.2026-01-31 2,; read; add a.log.2026-01-31 3,; rm a.log.2026-01-31", 1},
		"empty and deleted":   {"add a.log; read; add a.log 1,; rm a.log", 1},
		"empty and truncated": {"add a.log; read; add a.log 1,; set a.log", 1},
		"empty and written":   {"add a.log; read; add a.log 1,", 0},
		"empty and rotated":   {"add a.log; read; add a.log 1,; gzip a.log.1.gz 1,; set a.log", 0},
		"rotated while empty": {"add a.log; read; add a.log.1; set a.log; read; gzip a.log.1.gz; rm a.log.1", 0},
		"finished archive":    {"add a.log 1,; read; gzip a.log.1.gz 1,; rm a.log; glance; rm a.log.1.gz", 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			must(t, s.run(c.script+"; restart; read; read"))
			s.expectProblem("")
			if got := strings.Count(s.log.String(), "was deleted"); got != c.warnings || s.reader.tracker.lossWarnings != c.warnings {
				t.Errorf("got %d warnings and counted %d, want %d\n%s", got, s.reader.tracker.lossWarnings, c.warnings, &s.log)
			}
		})
	}
}

func TestLostFileCanBePutBack(t *testing.T) {
	for _, script := range []string{"add a.log 1,2,", "add a.log; read; add a.log.1 1,2,"} {
		s := newScene(t)
		must(t, s.run("add a.log 1,; read; add a.log 2,; glance; rm a.log; restart; read; restart; read"))
		s.expectProblem("a.log after line 1: put the file back")
		must(t, s.run(script+"; read"))
		s.expect("1 2")
		s.expectProblem("")
	}
}

func TestAcceptedLossDoesNotCoverLaterOnes(t *testing.T) {
	s := newScene(t)
	s.clock = time.Date(2026, time.January, 31, 14, 5, 0, 500, time.UTC)
	must(t, s.run("add a.log 1,; glance; rm a.log; read"))
	until := time.Date(2026, time.January, 31, 14, 5, 2, 0, time.UTC)
	s.expectProblem(fmt.Sprintf("file.AcceptLoss(%#v)", until))
	s.restart(AcceptLoss(until))
	must(t, s.do("read"))
	s.expectProblem("")
	must(t, s.run("add a.log 2,; glance; rm a.log; read"))
	s.expectProblem("a.log after line 0")
}

func TestLinesThatAreLostDuringALongPassAreAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		must(t, s.run("add a.log 1,; read; add b.log 2,"))
		s.out.onEmit = func() {
			must(t, s.do("add a.log 3,"))
			time.Sleep(time.Second)
			must(t, s.do("rm a.log"))
		}
		must(t, s.run("read; read"))
		s.expectProblem("a.log after line 1")
	})
}

func TestMissingFileIsForgottenAnHourAfterTheLastReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		must(t, s.run("add a.log 1,; add b.log 2,; add c.log 3,; read; mv a.log ../a; mv b.log ../b; rm c.log; read"))
		time.Sleep(2 * returnTime)
		must(t, s.run("read; mv ../a a.log; read"))
		time.Sleep(returnTime - time.Minute)
		must(t, s.run("read; mv ../b b.log; read"))
		s.expect("1 2 3")
		time.Sleep(returnTime + time.Minute)
		must(t, s.do("read"))
		if got := len(s.reader.tracker.cursors); got != 2 {
			t.Errorf("the position has %d cursors, want 2", got)
		}
	})
}

func TestCorrectingAnUnreadFileIsNotALoss(t *testing.T) {
	s := newScene(t)
	must(t, s.run("add a.log bad,; glance; set a.log good,"))
	must(t, Lines(filepath.Join(s.dir, s.pattern)).Read(t.Context(), s.out.position, &s.out))
	s.expect("good")
}

// Each restart gives the missing files another hour, so an app that restarts often forgets them only when there are too many.
func TestOnlyLogsThatHaveVanishedAreForgottenWithAWarning(t *testing.T) {
	slow.Extra(t)
	s := newScene(t)
	const batch = maxAbsent/2 + 1
	for round := range 3 {
		for i := range batch {
			must(t, s.do(fmt.Sprintf("set a.log.%d %d-%d,", i, round, i)))
		}
		must(t, s.run("read; restart"))
	}
	const warning = "too many files are missing"
	if got := len(s.reader.tracker.cursors); got != batch+maxAbsent || strings.Contains(s.log.String(), warning) {
		t.Fatalf("got %d cursors, want %d and no warning that %s", got, batch+maxAbsent, warning)
	}
	must(t, s.run("unmount; read; mount; read"))
	if len(s.out.lines) != 3*batch || !strings.Contains(s.log.String(), warning) {
		t.Errorf("after a remount, got %d lines, want %d and a warning that %s", len(s.out.lines), 3*batch, warning)
	}
}
