package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// journalRun appends to some logs, commits them together, and truncates, empties and replaces them. Before
// each operation that changes the disk, it checks what a power failure would leave.
type journalRun struct {
	t          *testing.T
	random     *rand.Rand
	disk       *vfs.Mem
	directory  *Directory
	logs       []*journaledLog
	background []func() // goroutines that have not run yet
	step       int
	checking   bool
	crashes    int
	routes     map[route]int // how often commits took each route
}

// route is the way in which a commit made a log's new records durable.
type route string

const (
	oneEntry       route = "one journal entry"
	severalEntries route = "several journal entries"
	smallSync      route = "a sync of few records"
	bulkSync       route = "a sync of too many records for the journal"
)

// routeOf returns the route of a commit that has just ended. from is how much of the segment was durable before.
func routeOf(l *Log, from int64) route {
	s := l.active()
	size := s.size.Load() - from
	journaled := s.journaled > s.syncedSize
	switch {
	case journaled && size > l.env.BulkBytes:
		return severalEntries
	case journaled:
		return oneEntry
	case size > splitFactor*l.env.BulkBytes:
		return bulkSync
	}
	return smallSync
}

// journalConfig lets records stay in the journal for a while: a new segment syncs the one before.
func journalConfig() Config {
	cfg := smallConfig()
	cfg.SegmentBytes = 64 << 10
	return cfg
}

// journaledLog is what must be found in a log.
type journaledLog struct {
	id      LogID
	log     *Log
	epoch   int32
	batches []modelBatch
	synced  int64 // everything below survives
	// removing says that the log is being emptied or deleted, so anything of it may be left, also when the new
	// log has unsynced records.
	removing bool
	removed  []modelBatch
}

func (r *journalRun) open(disk vfs.FS) (*Directory, error) {
	env := testEnv(disk)
	env.Go = func(f func()) { r.background = append(r.background, f) }
	env.JournalBytes = 16 << 10
	env.BulkBytes = 3 << 10
	return OpenDirectory(env, "data")
}

func (r *journalRun) before(o vfs.Operation) error {
	if !o.Mutates() || r.checking {
		return nil
	}
	r.checking = true
	defer func() { r.checking = false }()
	for seed := range 3 {
		random := rand.New(rand.NewPCG(uint64(r.crashes), 1))
		switch seed {
		case 0:
			random = nil // all that was not synced is lost
		case 1:
			random = rand.New(all{})
		}
		r.crashes++
		if err := r.check(r.disk.Crash(random)); err != nil {
			r.t.Fatalf("step %d, crash before %s of %s, loss %d: %v", r.step, o.Kind, o.Path, seed, err)
		}
	}
	return nil
}

// check opens what a crash left.
func (r *journalRun) check(disk *vfs.Mem) error {
	background := r.background
	defer func() { r.background = background }()
	d, err := r.open(disk)
	if err != nil {
		return err
	}
	for _, m := range r.logs {
		l, err := d.Log(m.id, journalConfig())
		if err != nil {
			return fmt.Errorf("%s: %w", m.id.Topic, err)
		}
		err = m.compare(l, m.batches)
		if err != nil && m.removing {
			err = m.compare(l, m.removed)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", m.id.Topic, err)
		}
	}
	return nil
}

func (m *journaledLog) compare(l *Log, batches []modelBatch) error {
	if err := l.Damaged(); err != nil {
		return err
	}
	end := l.EndOffset()
	if end < m.synced && !m.removing {
		return fmt.Errorf("ends at %d, synced to %d", end, m.synced)
	}
	at := l.StartOffset()
	for _, b := range batches {
		if b.base < at || b.base >= end {
			continue
		}
		if got, err := l.Read(nil, b.base, b.next, len(b.bytes), true); err != nil || !bytes.Equal(got, b.bytes) {
			return fmt.Errorf("has other records at %d: %v", b.base, err)
		}
		at = b.next
	}
	if at != end {
		return fmt.Errorf("has records from %d to %d that were removed", at, end)
	}
	return nil
}

func (r *journalRun) append(m *journaledLog) {
	for range 1 + r.random.IntN(3) {
		b := record.Batch(batchOf(1+r.random.IntN(3), 50+r.random.IntN(900), fmt.Sprint("step ", r.step)))
		b.SetBaseOffset(m.log.EndOffset())
		b.SetLeaderEpoch(m.epoch)
		m.batches = append(m.batches, modelBatch{base: b.BaseOffset(), next: b.NextOffset(), bytes: b})
		if err := m.log.AppendFollower(b); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *journalRun) commit() {
	var requests []CommitRequest
	for _, m := range r.logs {
		if r.random.IntN(3) == 0 {
			continue
		}
		want := m.log.EndOffset()
		due := m.log.SyncedOffset() < want
		from := max(m.log.active().syncedSize, m.log.active().journaled)
		requests = append(requests, CommitRequest{m.log, func(synced int64, err error) {
			if err != nil || synced < want {
				r.t.Fatalf("step %d: synced to %d of %d, %v", r.step, synced, want, err)
			}
			m.synced = synced
			if due {
				r.routes[routeOf(m.log, from)]++
			}
		}})
	}
	r.directory.Commit(requests)
}

func (r *journalRun) truncate(m *journaledLog) {
	if len(m.batches) == 0 {
		return
	}
	keep := r.random.IntN(len(m.batches))
	cut := m.batches[keep].base
	m.synced = min(m.synced, cut)
	if err := m.log.TruncateTo(cut); err != nil {
		r.t.Fatal(err)
	}
	m.batches = m.batches[:keep:keep]
	m.synced = cut
	m.epoch++
}

func (r *journalRun) reset(m *journaledLog) {
	m.removing = true
	m.removed = m.batches
	if err := m.log.ResetTo(m.log.EndOffset()); err != nil {
		r.t.Fatal(err)
	}
	m.removing = false
	m.batches = nil
	m.synced = m.log.EndOffset()
	m.epoch++
}

// replace deletes a log and creates it again. The topic has the same id, as if the replica had moved away and
// come back.
func (r *journalRun) replace(m *journaledLog) {
	m.removing = true
	m.removed = m.batches
	if err := r.directory.Delete(m.id.Topic, 0); err != nil {
		r.t.Fatal(err)
	}
	if r.random.IntN(2) == 0 {
		r.runBackground()
	}
	r.create(m)
	m.batches = nil
	r.append(m)
	if err := m.log.Sync(); err != nil {
		r.t.Fatal(err)
	}
	m.removing = false
	m.synced = m.log.EndOffset()
}

func (r *journalRun) create(m *journaledLog) {
	l, err := r.directory.Log(m.id, journalConfig())
	if err != nil {
		r.t.Fatal(err)
	}
	m.log = l
}

func (r *journalRun) runBackground() {
	for len(r.background) > 0 {
		next := r.background[0]
		r.background = r.background[1:]
		next()
	}
}

func TestJournalSurvivesCrashes(t *testing.T) {
	slow.Extra(t)
	for seed := range slow.Rounds[uint64](1, 6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := &journalRun{t: t, random: rand.New(rand.NewPCG(seed, 0)), disk: vfs.NewMem(), routes: map[route]int{}}
			var err error
			r.directory, err = r.open(vfs.NewFaulty(r.disk, r.before))
			if err != nil {
				t.Fatal(err)
			}
			for n := range 4 {
				m := &journaledLog{id: LogID{Topic: fmt.Sprint("topic", n), TopicID: [16]byte{byte(n + 1)}}}
				r.create(m)
				r.logs = append(r.logs, m)
			}
			for r.step = range 150 {
				m := r.logs[r.random.IntN(len(r.logs))]
				switch r.random.IntN(20) {
				case 0:
					r.truncate(m)
				case 1:
					r.reset(m)
				case 2:
					r.replace(m)
				case 3, 4:
					r.runBackground()
				case 5, 6, 7, 8, 9, 10:
					r.commit()
				default:
					r.append(m)
				}
			}
			if r.directory.journal.files[1].used == 0 {
				t.Fatal("the journal did not need its second file")
			}
			for _, way := range []route{oneEntry, severalEntries, smallSync, bulkSync} {
				if r.routes[way] == 0 {
					t.Errorf("no commit used %s", way)
				}
			}
			r.runBackground()
			if err := r.directory.Close(); err != nil {
				t.Fatal(err)
			}
			names, err := r.disk.List("data")
			if err != nil || len(names) != len(r.logs)+2 {
				t.Fatalf("a closed directory has %v, %v", names, err)
			}
		})
	}
}

// commit appends a batch to a log and makes it durable.
func commit(t testing.TB, d *Directory, l *Log, size int) {
	t.Helper()
	mustAppend(t, l, batchOf(1, size, "x"))
	d.Commit([]CommitRequest{{l, func(synced int64, err error) {
		if err != nil || synced != l.EndOffset() {
			t.Fatalf("synced to %d of %d, %v", synced, l.EndOffset(), err)
		}
	}}})
}

// twoLogs returns two logs whose first records are synced.
func twoLogs(t testing.TB, disk vfs.FS, background *[]func()) (*Directory, [2]*Log) {
	t.Helper()
	env := testEnv(disk)
	env.Go = func(f func()) { *background = append(*background, f) }
	d, err := OpenDirectory(env, "data")
	if err != nil {
		t.Fatal(err)
	}
	var logs [2]*Log
	for n := range logs {
		logs[n], err = d.Log(LogID{Topic: fmt.Sprint("topic", n), TopicID: [16]byte{1}}, journalConfig())
		if err != nil {
			t.Fatal(err)
		}
		commit(t, d, logs[n], blockSize)
	}
	return d, logs
}

// TestDamagedJournal changes records that were acknowledged before a power failure, and are in the journal only.
func TestDamagedJournal(t *testing.T) {
	disk := vfs.NewMem()
	d, logs := twoLogs(t, disk, new([]func()))
	for _, l := range logs {
		commit(t, d, l, blockSize)
	}
	crashed := disk.Crash(nil)
	f, err := crashed.OpenReadWrite("data/journal.0")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff}, 200); err != nil {
		t.Fatal(err)
	}
	d = mustOpenDirectory(t, crashed)
	for n := range logs {
		l := mustLog(t, d, fmt.Sprint("topic", n), 0, 1)
		if damaged := errors.Is(l.Damaged(), ErrDamaged); damaged != (n == 0) {
			t.Errorf("log %d: damaged is %v", n, l.Damaged())
		}
	}
}

// TestJournalKeepsTheSyncMark damages a record that was synced in its log after the journal got the one before.
func TestJournalKeepsTheSyncMark(t *testing.T) {
	disk := vfs.NewMem()
	d, logs := twoLogs(t, disk, new([]func()))
	commit(t, d, logs[0], blockSize)
	at := logs[0].Size() + record.HeaderSize + 10
	for range 3 { // small enough for a sync of the log; each one makes the sync point of the one before durable
		commit(t, d, logs[0], 100)
	}
	crashed := disk.Crash(nil)
	f, err := crashed.OpenReadWrite("data/topic0-0/00000000000000000000.log")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff}, at); err != nil {
		t.Fatal(err)
	}
	if l := mustLog(t, mustOpenDirectory(t, crashed), "topic0", 0, 1); !errors.Is(l.Damaged(), ErrDamaged) {
		t.Errorf("the log ends at %d, and is not damaged", l.EndOffset())
	}
}

// TestDurableRecordsAreNotSyncedAgain answers a request whose records an earlier round made durable.
func TestDurableRecordsAreNotSyncedAgain(t *testing.T) {
	syncs := 0
	d, logs := twoLogs(t, vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
		if o.Kind == vfs.KindSync {
			syncs++
		}
		return nil
	}), new([]func()))
	commit(t, d, logs[0], blockSize)
	syncs = 0
	answered := false
	d.Commit([]CommitRequest{{logs[0], func(synced int64, err error) { answered = synced == 2 && err == nil }}})
	if !answered || syncs > 0 {
		t.Errorf("answered: %v, with %d syncs", answered, syncs)
	}
}

// TestJournalKeepsWhatCannotBeSynced uses the journal until its first file is needed again. One log has records in
// it that cannot be synced in the usual way. They survive a power failure.
func TestJournalKeepsWhatCannotBeSynced(t *testing.T) {
	for name, fails := range map[string]bool{"damaged log": false, "failing disk": true} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			failing := false
			var background []func()
			d, logs := twoLogs(t, vfs.NewFaulty(disk, func(o vfs.Operation) error {
				if failing && o.Kind == vfs.KindSync && strings.Contains(o.Path, "topic0") {
					return errDisk
				}
				return nil
			}), &background)
			commit(t, d, logs[0], blockSize)
			if !fails {
				_ = logs[0].damaged(logs[0].active(), 0, 0, errors.New("flipped bit"))
			}
			for len(background) == 0 {
				commit(t, d, logs[1], 60<<10)
			}
			// This entry is on its way to the journal while the first file is settled.
			mustAppend(t, logs[1], batchOf(1, 60<<10, "x"))
			e, ok := logs[1].beginCommit()
			if !ok {
				t.Fatal("there is nothing for the journal")
			}
			failing = fails
			background[0]()
			d.journal.files[d.journal.current].used = d.journal.files[d.journal.current].size // full
			if err := d.journal.write([]entry{e}); (err == nil) == fails {
				t.Errorf("write to the journal: %v", err)
			}
			after := mustOpenDirectory(t, disk.Crash(nil))
			if l := mustLog(t, after, "topic0", 0, 1); l.EndOffset() != 2 {
				t.Errorf("the log ends at %d, and 2 records were acknowledged", l.EndOffset())
			}
		})
	}
}

// TestBulkSkipsTheJournal commits a round with a small write, and with large ones whose syncs wait for each other.
func TestBulkSkipsTheJournal(t *testing.T) {
	const large = 4
	var armed atomic.Bool
	var syncing atomic.Int32
	disk := vfs.NewMem()
	allSyncing := make(chan struct{})
	d := mustOpenDirectory(t, vfs.NewFaulty(disk, func(o vfs.Operation) error {
		if !armed.Load() || o.Kind != vfs.KindSync || !strings.HasSuffix(o.Path, logSuffix) {
			return nil
		}
		if syncing.Add(1) == large {
			close(allSyncing)
		}
		select {
		case <-allSyncing:
			return nil
		case <-time.After(await.Timeout):
			return errors.New("the logs are not synced at the same time")
		}
	}))
	var round []CommitRequest
	for n := range int32(large + 1) {
		l := mustLog(t, d, "topic", n, 1)
		commit(t, d, l, 100) // its names are durable now
		size := blockSize
		if n < large {
			size += journaledBytes
		}
		mustAppend(t, l, batchOf(1, size, "x"))
		round = append(round, CommitRequest{l, func(synced int64, err error) {
			waitedForLargeSync := n == large && syncing.Load() > 0
			if err != nil || synced != 2 || waitedForLargeSync {
				t.Errorf("log %d is synced to %d after %d large syncs have begun, %v", n, synced, syncing.Load(), err)
			}
		}})
	}
	armed.Store(true)
	d.Commit(round)
	if used := d.journal.files[0].used; used == 0 || used > 2*blockSize {
		t.Errorf("the journal has %d bytes, want those of the small write", used)
	}
	after := mustOpenDirectory(t, disk.Crash(nil))
	for n := range int32(large + 1) {
		if l := mustLog(t, after, "topic", n, 1); l.EndOffset() != 2 || l.Doubtful() {
			t.Errorf("after a power failure, log %d ends at %d, and is doubtful: %v", n, l.EndOffset(), l.Doubtful())
		}
	}
}

// TestJournalSplitsRecordsAtBatches commits more records than fit in a journal entry, and cuts the power.
func TestJournalSplitsRecordsAtBatches(t *testing.T) {
	// Version 0.3 treats a larger entry as damage, and a broker may be rolled back to it after a crash.
	const readableByPreviousVersion = 64 << 10
	open := func(t *testing.T, d *Directory) *Log {
		l, err := d.Log(LogID{Topic: "topic", TopicID: [16]byte{1}}, DefaultConfig()) // a new segment would sync the records
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	for name, test := range map[string]struct {
		batches []int   // their sizes in KiB
		ends    []int64 // of the entries; the log already has one record
	}{
		"one entry":               {[]int{16, 16, 16}, []int64{4}},
		"five ordinary batches":   {[]int{16, 16, 16, 16, 16}, []int64{4, 6}},
		"as many entries as fit":  {[]int{2, 63, 2}, []int64{2, 3, 4}},
		"a large batch":           {[]int{65}, nil},
		"a large batch after one": {[]int{16, 65}, nil},
		"too many batches":        {slices.Repeat([]int{16}, 4*splitFactor), nil},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			d := mustOpenDirectory(t, disk)
			l := open(t, d)
			commit(t, d, l, 100) // its names are durable now
			last := len(test.batches) - 1
			for _, size := range test.batches[:last] {
				mustAppend(t, l, batchOf(1, size<<10, "x"))
			}
			commit(t, d, l, test.batches[last]<<10)

			crashed := disk.Crash(nil)
			data, err := vfs.ReadFile(crashed, "data/journal.0")
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
			content := decodeJournal(journalFiles{data})
			var ends []int64
			for _, e := range content.entries {
				ends = append(ends, e.end)
				if whole, _ := wholeBatches(e.batches); whole != e.size || e.size > readableByPreviousVersion {
					t.Errorf("an entry has %d bytes, of which %d are whole batches", e.size, whole)
				}
			}
			if content.damaged || !slices.Equal(ends, test.ends) {
				t.Errorf("the entries end at %v, want %v; damaged: %v", ends, test.ends, content.damaged)
			}
			if test.ends == nil && d.journal.sequence > 0 {
				t.Error("an empty round was written")
			}
			after := open(t, mustOpenDirectory(t, crashed))
			if after.EndOffset() != l.EndOffset() || after.Doubtful() {
				t.Errorf("the log ends at %d, want %d; doubtful: %v", after.EndOffset(), l.EndOffset(), after.Doubtful())
			}
		})
	}
}

// TestJournalLimitsOpenFiles writes to more logs than a process may have open files.
func TestJournalLimitsOpenFiles(t *testing.T) {
	slow.Test(t)
	d := mustOpenDirectory(t, vfs.NewMem())
	logs := make([]*Log, 2*DefaultOpenFiles)
	for n := range logs {
		logs[n] = mustLog(t, d, "topic", int32(n), 1)
	}
	for range 3 {
		for some := range slices.Chunk(logs, 100) {
			var round []CommitRequest
			for _, l := range some {
				mustAppend(t, l, batchOf(1, 10, "x"))
				round = append(round, CommitRequest{l, func(synced int64, err error) {
					if err != nil || synced != l.EndOffset() {
						t.Errorf("synced to %d of %d, %v", synced, l.EndOffset(), err)
					}
				}})
			}
			d.Commit(round)
			if open := d.env.Files.Open(); open > DefaultOpenFiles {
				t.Fatalf("%d files are open", open)
			}
		}
	}
	if d.journal.files[0].used == 0 {
		t.Error("the journal was not used")
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

// While the limit of open files allows it, the number of logs must not decide how often they are synced. Below
// that limit, the broker says why it is slow.
func TestManyLogsShareTheJournal(t *testing.T) {
	slow.Extra(t)
	const rounds = 3
	for _, test := range []struct {
		logs, limit, name int
		journalSyncs      int // of each commit, if the logs themselves are not synced
	}{
		{logs: 100, limit: 2000, name: 5, journalSyncs: 1},
		{logs: 1000, limit: 2000, name: 5, journalSyncs: 1},
		{logs: 1000, limit: 2000, name: 240, journalSyncs: 2}, // one header would be too large
		{logs: 100, limit: 50, name: 5},
	} {
		disk := vfs.NewMem()
		var journalSyncs, otherSyncs int
		var logged bytes.Buffer
		env := testEnv(vfs.NewFaulty(disk, func(o vfs.Operation) error {
			if o.Kind == vfs.KindSync && strings.Contains(o.Path, "journal") {
				journalSyncs++
			} else if o.Kind == vfs.KindSync || o.Kind == vfs.KindSyncAll {
				otherSyncs++
			}
			return nil
		}))
		var background []func()
		env.Go = func(f func()) { background = append(background, f) }
		env.JournalBytes = 4 << 20
		env.JournalLogs = test.limit
		env.Logger = zerolog.New(&logged)
		d, err := OpenDirectory(env, "data")
		if err != nil {
			t.Fatal(err)
		}
		topic := strings.Repeat("t", test.name)
		requests := make([]CommitRequest, test.logs)
		for n := range requests {
			requests[n] = CommitRequest{mustLog(t, d, topic, int32(n), 1), func(int64, error) {}}
		}
		for round := range 1 + rounds {
			if round == 1 { // the first one has made the names durable
				journalSyncs, otherSyncs = 0, 0
			}
			for _, r := range requests {
				mustAppend(t, r.Log, batchOf(1, 10, "x"))
			}
			d.Commit(requests)
		}
		crowded := test.journalSyncs == 0
		wrongSyncs := !crowded && (journalSyncs != rounds*test.journalSyncs || otherSyncs > 0)
		if wrongSyncs || strings.Contains(logged.String(), "ulimit") != crowded {
			t.Errorf("%+v: %d syncs of the journal, %d others, logged %q", test, journalSyncs, otherSyncs, logged.String())
		}
		after := mustOpenDirectory(t, disk.Crash(nil))
		for n := range requests {
			if end := mustLog(t, after, topic, int32(n), 1).EndOffset(); end != 1+rounds {
				t.Fatalf("%+v: after a power failure, log %d ends at %d", test, n, end)
			}
		}
	}
}

// FuzzJournal decodes any bytes as a journal. The first input is a real one.
func FuzzJournal(f *testing.F) {
	disk := vfs.NewMem()
	d, logs := twoLogs(f, disk, new([]func()))
	for range 3 {
		commit(f, d, logs[0], blockSize)
	}
	data, err := vfs.ReadFile(disk, "data/journal.0")
	if err != nil {
		f.Fatal(err)
	}
	if c := decodeJournal(journalFiles{data}); len(c.entries) != 3 || c.damaged {
		f.Fatalf("%d entries, damaged: %v", len(c.entries), c.damaged)
	}
	f.Add(data[:d.journal.files[0].used], []byte{})
	f.Fuzz(func(t *testing.T, first, second []byte) {
		for _, e := range decodeJournal(journalFiles{first, second}).entries {
			if e.size > journaledBytes {
				t.Fatalf("an entry has %d bytes", e.size)
			}
		}
	})
}
