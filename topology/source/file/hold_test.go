package file

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// expectHold needs the fake clock of package synctest.
func expectHold(t *testing.T, run *sourcetest.Run[string, sale], held bool, records int) {
	t.Helper()
	time.Sleep(2 * quietTime)
	s := run.State()
	done := s.CaughtUp || s.Ended
	if done == held || (s.Warning != nil) != held || len(s.Records) != records || len(s.Rejected) > 0 {
		t.Fatalf("got %+v, want %d records and held=%t", s, records, held)
	}
}

func TestFileWithMissingRowsDoesNotCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "sales.csv")
		run := sourcetest.Start(t, CSV[sale](path, Follow()), nil, func(h *source.Host) { h.Table = true })
		expectHold(t, run, true, 0)
		synctest.Wait()
		appendTo(t, path, "product,amount\ntea,1\n\"pen,2\nink,3\n")
		expectHold(t, run, true, 1)
		synctest.Wait()
		must(t, os.WriteFile(path, []byte("product,amount\ntea,1\n\"pen\",20\nink,3"), 0o600))
		expectHold(t, run, true, 2)
		synctest.Wait()
		appendTo(t, path, "\n")
		expectHold(t, run, false, 3)
	})
}

func TestPipeWithMissingRowsDoesNotCatchUp(t *testing.T) {
	for follow, opts := range map[bool][]Option{false: nil, true: {Follow()}} {
		synctest.Test(t, func(t *testing.T) {
			stdin, writer := io.Pipe()
			defer writer.Close()
			run := sourcetest.Start(t, CSV[sale](Stdin, opts...), nil, func(h *source.Host) {
				h.Table = true
				h.Stdin = stdin
			})
			expectHold(t, run, true, 0)
			io.WriteString(writer, "product,amount\ntea,1\n")
			expectHold(t, run, !follow, 1)
			io.WriteString(writer, "pen,2\n\"red\n")
			expectHold(t, run, true, 2)
			io.WriteString(writer, "ink\",3\n")
			writer.Close()
			expectHold(t, run, false, 3)
		})
	}
}
