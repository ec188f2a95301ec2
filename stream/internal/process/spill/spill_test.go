package spill

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/state"
)

func TestFilesGoWithTheirBlocks(t *testing.T) {
	total := 0.0
	s := &Files{Dir: t.TempDir(), Count: func(bytes float64) { total += bytes }}
	block := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 100<<10+i) }
	var places []int64
	for i := range 100 {
		at, err := s.Put(block(i))
		places = append(places, at)
		if err != nil {
			t.Fatal(err)
		}
	}
	if names, _ := os.ReadDir(s.Dir); len(s.files) != 3 || len(names) > 0 {
		t.Errorf("there are %d files, and the directory lists %v; want 3 without names", len(s.files), names)
	}
	for i, at := range places[:90] {
		if got, err := s.Take(at); err != nil || !bytes.Equal(got, block(i)) {
			t.Fatalf("block %d has %d bytes: %v", i, len(got), err)
		}
	}
	if len(s.files) != 1 || total != 10*100<<10+945 {
		t.Errorf("%d files with %.0f bytes are left", len(s.files), total)
	}
	s.Clear()
	if len(s.files) > 0 || total != 0 {
		t.Errorf("%d files with %.0f bytes are left after Clear", len(s.files), total)
	}
}

func TestEachFlippedBitIsFound(t *testing.T) {
	s := &Files{Dir: t.TempDir()}
	defer s.Clear()
	at, err := s.Put([]byte("block"))
	if err != nil {
		t.Fatal(err)
	}
	good := bytes.Clone(s.buffer)
	for bit := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		if _, err := s.files[s.last].WriteAt(bad, 0); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Take(at); !errors.Is(err, state.ErrDamaged) {
			t.Fatalf("bit %d: got %q, %v", bit, got, err)
		}
	}
}

func TestErrorNamesTheSetting(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if _, err := new(Files).Put([]byte("block")); err == nil || !strings.Contains(err.Error(), "set Config.StateDir") {
		t.Errorf("got %v", err)
	}
}
