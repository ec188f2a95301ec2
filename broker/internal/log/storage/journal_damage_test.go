package storage

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// journalScene is a directory with four logs, whose newest records are durable only in the journal.
type journalScene struct {
	t          *testing.T
	disk       *vfs.Mem
	directory  *Directory
	logs       []*Log
	ids        []byte   // of their topics
	content    [][]byte // the acknowledged batches of each log
	background []func()
}

func newJournalScene(t *testing.T) *journalScene {
	s := &journalScene{t: t, disk: vfs.NewMem(), logs: make([]*Log, 4), ids: make([]byte, 4), content: make([][]byte, 4)}
	env := testEnv(s.disk)
	env.Go = func(f func()) { s.background = append(s.background, f) }
	env.JournalBytes = 32 << 10
	var err error
	s.directory, err = OpenDirectory(env, "data")
	if err != nil {
		t.Fatal(err)
	}
	for n := range s.logs {
		s.create(n, 1)
	}
	return s
}

// create creates a log with one record, which is synced in the log itself.
func (s *journalScene) create(n int, id byte) {
	s.ids[n] = id
	s.content[n] = nil
	s.logs[n] = s.open(s.directory, n)
	s.round(fmt.Sprint("first of ", id), n)
}

func (s *journalScene) open(d *Directory, n int) *Log {
	s.t.Helper()
	l, err := d.Log(LogID{Topic: fmt.Sprint("topic", n), TopicID: [16]byte{s.ids[n]}}, journalConfig())
	if err != nil {
		s.t.Fatal(err)
	}
	return l
}

// round commits a batch to each of some logs. With more than one log, that is a round of the journal.
func (s *journalScene) round(text string, logs ...int) {
	var requests []CommitRequest
	for _, n := range logs {
		b := batchOf(1, 30, text)
		mustAppend(s.t, s.logs[n], b)
		s.content[n] = append(s.content[n], b...)
		requests = append(requests, CommitRequest{s.logs[n], func(_ int64, err error) {
			if err != nil {
				s.t.Fatal(err)
			}
		}})
	}
	s.directory.Commit(requests)
	for ; len(s.background) > 0; s.background = s.background[1:] {
		s.background[0]()
	}
}

// rounds returns the headers of the rounds that are not obsolete.
func (s *journalScene) rounds() []header {
	var files journalFiles
	for n, name := range journalNames {
		files[n], _ = vfs.ReadFile(s.disk, path.Join("data", name)) // it may be missing
	}
	return findRounds(files)
}

// change modifies a file, durably.
func (s *journalScene) change(disk *vfs.Mem, name string, edit func([]byte) []byte) {
	s.t.Helper()
	data, err := vfs.ReadFile(disk, path.Join("data", name))
	if err == nil {
		err = vfs.ReplaceFile(disk, "data", name, edit(data))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *journalScene) flip(disk *vfs.Mem, h header, at int64) {
	s.change(disk, journalNames[h.file], func(b []byte) []byte { b[h.position+at] ^= 1 << (at % 8); return b })
}

func (s *journalScene) zero(disk *vfs.Mem, rounds ...header) {
	for _, h := range rounds {
		s.change(disk, journalNames[h.file], func(b []byte) []byte { clear(b[h.position:][:blockSize]); return b })
	}
}

// conditions opens a disk and returns a letter for each log: "." if it is complete, "?" if it is doubtful, and
// "!" if it is damaged. The test fails if a usable log has other records than were written, or is short and does
// not say so.
func (s *journalScene) conditions(disk *vfs.Mem) (all string) {
	s.t.Helper()
	d := mustOpenDirectory(s.t, disk)
	for n, want := range s.content {
		l := s.open(d, n)
		got, err := l.Read(nil, 0, l.EndOffset(), 1<<20, true)
		switch {
		case errors.Is(l.Damaged(), ErrDamaged) && l.Doubtful():
			all += "!"
		case err != nil || !bytes.HasPrefix(want, got):
			s.t.Errorf("log %d has other records than were written: %v", n, err)
		case l.Doubtful():
			all += "?"
		case len(got) < len(want) || l.Damaged() != nil:
			s.t.Errorf("log %d has %d of %d bytes, and is not doubtful: %v", n, len(got), len(want), l.Damaged())
		default:
			all += "."
		}
	}
	return all
}

func (s *journalScene) expect(disk *vfs.Mem, want, what string) {
	s.t.Helper()
	if got := s.conditions(disk); got != want {
		s.t.Fatalf("%s: the logs are %q, want %q", what, got, want)
	}
}

// TestFlippedBitsInTheJournal flips bits all over the last rounds after a power failure. It does so with
// a new journal, and with one whose rounds are followed by obsolete ones.
func TestFlippedBitsInTheJournal(t *testing.T) {
	slow.Extra(t)
	for _, earlier := range []int{0, 26} {
		s := newJournalScene(t)
		for range earlier {
			s.round("earlier", 2, 3)
		}
		for n := range 4 {
			s.round(fmt.Sprint("round ", n), 0, 1)
		}
		rounds := s.rounds()
		if reused := rounds[0].sequence > 1; reused != (earlier > 0) {
			t.Fatalf("after %d rounds, the oldest one is %d", earlier, rounds[0].sequence)
		}
		for _, h := range rounds[max(0, len(rounds)-5):] {
			if len(h.entries) == 0 || h.entries[0].log != "topic0-0" {
				continue
			}
			last := h.sequence == rounds[len(rounds)-1].sequence
			batch := h.entries[0].size
			for at := int64(0); at < h.start+2*batch; at += int64(stride(11, 3)) {
				want := "...."
				switch {
				case at >= h.start:
					want = []string{"!...", ".!.."}[(at-h.start)/batch]
					if last {
						want = strings.ReplaceAll(want, "!", "?")
					}
				case last && at < int64(headerFixed+2*entrySize("topic0-0")+headerSum):
					want = "????"
				}
				crashed := s.disk.Crash(nil)
				s.flip(crashed, h, at)
				s.expect(crashed, want, fmt.Sprintf("byte %d of round %d", at, h.sequence))
				if want != "????" { // after kill -9 the segments have the records
					killed := s.disk.Kill()
					s.flip(killed, h, at)
					s.expect(killed, "....", fmt.Sprintf("kill, and byte %d of round %d", at, h.sequence))
				}
			}
		}
	}
}

// TestLostPartsOfTheJournal destroys more than a bit. The journal has rounds for logs 0 and 1, then for 1 and 2.
func TestLostPartsOfTheJournal(t *testing.T) {
	s := newJournalScene(t)
	for n := range 12 {
		s.round("x", n/10, n/10+1)
	}
	r := s.rounds()
	if len(r) != 12 || r[7].file != 0 || r[8].file != 1 {
		t.Fatalf("%d rounds, which must be in both files", len(r))
	}
	for name, test := range map[string]struct {
		damage func(*vfs.Mem)
		want   string
	}{
		"nothing":              {func(*vfs.Mem) {}, "...."},
		"a block":              {func(d *vfs.Mem) { s.zero(d, r[9]) }, "!!.."},
		"two blocks":           {func(d *vfs.Mem) { s.zero(d, r[8], r[9]) }, "!!.!"},
		"the last two headers": {func(d *vfs.Mem) { s.flip(d, r[10], 30); s.flip(d, r[11], 30) }, "!!!!"},
		"the older file":       {func(d *vfs.Mem) { _ = d.Remove("data/journal.0") }, "!!!!"},
		"the end of a file": {func(d *vfs.Mem) {
			s.change(d, "journal.1", func(b []byte) []byte { return b[:r[10].position] })
		}, "!!!!"},
		"all content": {func(d *vfs.Mem) {
			for _, name := range journalNames {
				s.change(d, name, func(b []byte) []byte { return bytes.Repeat([]byte{7}, len(b)) })
			}
		}, "!!!!"},
	} {
		crashed := s.disk.Crash(nil)
		test.damage(crashed)
		s.expect(crashed, test.want, name)
		s.expect(crashed.Crash(nil), test.want, name+", and another crash")
		if kept, _ := crashed.List("data/damaged"); (len(kept) == 1) != (name != "nothing") {
			t.Errorf("%s: the kept journals are %v", name, kept)
		}
	}
}

// TestDamagedJournalRestoresNoRemovedRecords loses each pair of rounds, and so also the entries which say that the
// records before them were removed.
func TestDamagedJournalRestoresNoRemovedRecords(t *testing.T) {
	replace := func(id byte) func(*journalScene, int) {
		return func(s *journalScene, n int) {
			if err := s.directory.Delete(fmt.Sprint("topic", n), 0); err != nil {
				t.Fatal(err)
			}
			s.create(n, id)
		}
	}
	for name, remove := range map[string]func(*journalScene, int){
		"topic is deleted and created": replace(2),
		"replica moves away and back":  replace(1),
		"log is truncated": func(s *journalScene, n int) {
			if err := s.logs[n].TruncateTo(1); err != nil {
				t.Fatal(err)
			}
			s.content[n] = s.content[n][:s.logs[n].Size()]
		},
	} {
		for _, journaled := range []bool{true, false} {
			s := newJournalScene(t)
			for range 3 {
				s.round("old", 0, 1)
			}
			remove(s, 0)
			for range 3 {
				if journaled {
					s.round("new", 0, 1)
				} else {
					s.round("new", 0)
					s.round("other", 1, 2)
				}
			}
			rounds := s.rounds()
			for n, h := range rounds[:len(rounds)-2] {
				killed := s.disk.Kill()
				s.flip(killed, h, 30)
				s.expect(killed, "....", fmt.Sprintf("%s, bit in round %d", name, n))
				killed = s.disk.Kill()
				s.zero(killed, h, rounds[n+1])
				if got := s.conditions(killed); journaled && !strings.HasPrefix(got, "..") {
					t.Errorf("%s, rounds %d and %d are lost: the logs are %q", name, n, n+1, got)
				}
				segment, err := vfs.ReadFile(killed, "data/topic0-0/"+segmentName(0, logSuffix))
				if err != nil || !bytes.HasPrefix(segment, s.content[0]) {
					t.Errorf("%s, rounds %d and %d are lost: the segment was overwritten, %v", name, n, n+1, err)
				}
			}
		}
	}
}

// TestRepairAfterADamagedJournal loses only the damaged batch.
func TestRepairAfterADamagedJournal(t *testing.T) {
	s := newJournalScene(t)
	for range 3 {
		mustAppend(t, s.logs[0], batchOf(1, 30, "x"))
		s.round("x", 0, 1)
	}
	crashed := s.disk.Crash(nil)
	h := s.rounds()[1]
	s.flip(crashed, h, h.start+80)
	result, err := Repair(testEnv(crashed), "data", "topic0-0", RepairOptions{})
	if err != nil || !slices.Equal(result.Missing, []Missing{{3, 4, "damaged or absent"}}) || !strings.Contains(result.Journal, "kept in data/damaged/journal-") {
		t.Fatalf("%+v, %v", result, err)
	}
	if l := s.open(mustOpenDirectory(t, crashed), 0); l.Damaged() != nil || l.EndOffset() != 7 {
		t.Errorf("the repaired log ends at %d: %v", l.EndOffset(), l.Damaged())
	}
}

// TestDoubtLastsUntilItIsReported damages the last sync of a segment, which does not use the journal.
func TestDoubtLastsUntilItIsReported(t *testing.T) {
	s := newJournalScene(t)
	s.round("last", 0)
	crashed := s.disk.Crash(nil)
	s.change(crashed, "topic0-0/"+segmentName(0, logSuffix), func(b []byte) []byte { b[len(s.content[0])-5] ^= 1; return b })
	s.expect(crashed, "?...", "first start")
	crashed = crashed.Crash(nil)
	s.expect(crashed, "?...", "second start")
	crashed = crashed.Crash(nil)
	if err := s.open(mustOpenDirectory(t, crashed), 0).Trust(); err != nil {
		t.Fatal(err)
	}
	if s.open(mustOpenDirectory(t, crashed.Kill()), 0).Doubtful() {
		t.Error("the log is still doubtful")
	}
}

// TestCrashWhileADamagedJournalIsRestored cuts the power before each operation of the start.
func TestCrashWhileADamagedJournalIsRestored(t *testing.T) {
	s := newJournalScene(t)
	for range 12 {
		s.round("x", 0, 1)
	}
	crashed := s.disk.Crash(nil)
	r := s.rounds()
	s.flip(crashed, r[9], r[9].start+80)
	s.flip(crashed, r[11], 30)
	mustOpenDirectory(t, vfs.NewFaulty(crashed, func(o vfs.Operation) error {
		if o.Mutates() {
			s.expect(crashed.Crash(nil), "!???", fmt.Sprintf("power failure before %s of %s", o.Kind, o.Path))
			s.expect(crashed.Kill(), "!???", fmt.Sprintf("kill before %s of %s", o.Kind, o.Path))
		}
		return nil
	}))
}
