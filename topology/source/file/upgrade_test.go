package file

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// Leat 0.1 stored the position after following "*.log" through a.log.1.gz, a.log and b.log.
func TestPositionOfVersion01IsRefused(t *testing.T) {
	position, err := os.ReadFile(filepath.Join("testdata", "position-0.1.cbor"))
	must(t, err)
	s := newScene(t)
	t.Chdir(s.dir)
	must(t, s.run("add a.log 2,3,"))
	run := sourcetest.Start(t, Lines("*.log", Follow()), position)
	if err := run.Wait(); !errors.Is(err, source.ErrCannotResume) || !strings.Contains(err.Error(), "with Leat 0.2 first") {
		t.Errorf("the source has ended with %v", err)
	}
	if state := run.State(); len(state.Records) > 0 {
		t.Errorf("the source has emitted %v", state.Records)
	}
}

func TestStdinPositionOfVersion01IsRead(t *testing.T) {
	want := pipePosition{Session: "earlier", Entries: 3}
	encoded, err := cbor.Marshal(map[int]any{1: 1, 2: nil, 3: want, 4: "", 5: nil, 6: nil})
	must(t, err)
	if got, err := decodePosition(encoded); err != nil || got.Pipe != want {
		t.Errorf("got %+v, error %v", got, err)
	}
}
