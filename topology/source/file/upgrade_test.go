package file

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology/source/sourcetest"
)

// Leat 0.1 stored the position after following "*.log" through a.log.1.gz (line 1), a.log (2) and b.log (5). It didn't
// list a.log.2026-01-31.0.gz, whose line it would have read before the rotation.
func TestPositionOfVersion01(t *testing.T) {
	position, err := os.ReadFile(filepath.Join("testdata", "position-0.1.cbor"))
	must(t, err)
	s := newScene(t)
	t.Chdir(s.dir)
	must(t, s.run("gzip a.log.2026-01-31.0.gz 0,; gzip a.log.1.gz 1,; gzip a.log.2026-01-31.1.gz 2,3,; add a.log 4,; add b.log.1 7,; add b.log 5,6,"))
	for _, want := range []string{"3 4 7 6", ""} {
		run := sourcetest.Start(t, Lines("*.log", Follow()), position)
		state := run.Await(func(s sourcetest.State[string, string]) bool { return s.CaughtUp })
		must(t, run.Stop())
		var got []string
		for _, r := range state.Records {
			got = append(got, r.Value)
		}
		if strings.Join(got, " ") != want || state.Warning != nil {
			t.Fatalf("got %q and the warning %v, want %q", got, state.Warning, want)
		}
		position = state.Position
	}
}
