package file

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestWildcardsLeaveOutHiddenNames(t *testing.T) {
	for pattern, want := range map[string]string{
		"*":           "a.log",
		"*.*":         "a.log",
		"?a.log":      "",
		"[^x]*":       "a.log",
		"**":          "a.log d/a.log",
		"**/*.log":    "a.log d/a.log",
		"*/a.log":     "d/a.log",
		".*":          ".a.log .log",
		"{*,.a*}":     ".a.log a.log",
		".d/*":        ".d/a.log",
		"**/.a.log":   ".a.log d/.a.log",
		"{d,.d}/*log": ".d/a.log d/a.log",
	} {
		for _, isTable := range []bool{false, true} { // a table doesn't list rotated copies
			s := newScene(t)
			s.dir = filepath.Join(s.dir, ".logs")
			for _, name := range []string{"a.log", ".a.log", ".log", "d/a.log", "d/.a.log", ".d/a.log", ".d/.a.log"} {
				path := filepath.Join(s.dir, name)
				must(t, os.MkdirAll(filepath.Dir(path), 0o700))
				appendTo(t, path, name+"\n")
			}
			s.pattern = pattern
			s.table = isTable
			must(t, s.run("restart; read; read"))
			slices.Sort(s.out.lines)
			if got := strings.Join(s.out.lines, " "); got != want {
				t.Errorf("%s, table %t: got %q, want %q", pattern, isTable, got, want)
			}
		}
	}
}

func TestHiddenCopyReplacesAFile(t *testing.T) {
	s := newScene(t)
	s.pattern = "*"
	must(t, s.run("restart; add a.log 1,2,; read; add .a.log.Xy 1,; read; add .a.log.Xy 2,3,; read; mv .a.log.Xy a.log; read"))
	s.expect("1 2 3")
}

// In Leat 0.2, * had the meaning of {*,.*}.
func TestHiddenFileOfVersion02IsNotLost(t *testing.T) {
	s := newScene(t)
	s.pattern = "{*,.*}"
	must(t, s.run("restart; add .a 1,; read; add .a 2,; glance"))
	at, err := decodePosition(s.out.position)
	must(t, err)
	s.pattern = "*"
	at.Pattern = filepath.Join(s.dir, s.pattern)
	s.out.position, err = at.encode()
	must(t, err)
	must(t, s.run("restart; add b 3,; read; read"))
	s.expectProblem("")
	s.expect("1 3")

	s.pattern = "{*,.*}"
	must(t, s.run("restart; read"))
	s.expect("1 3 2")
}
