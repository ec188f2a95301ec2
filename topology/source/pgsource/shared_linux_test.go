package pgsource_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/pgsource"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// sharing runs sources as one app does, and restarts them one at a time.
type sharing struct {
	t       *testing.T
	db      database
	shared  sync.Map
	sources map[string]source.Source[int, item]
}

func newSharing(t *testing.T, tables ...string) *sharing {
	s := &sharing{t: t, db: newDatabase(t), sources: map[string]source.Source[int, item]{}}
	for _, name := range tables {
		s.db.Query(t, `CREATE TABLE `+name+` (id int PRIMARY KEY, v int); INSERT INTO `+name+` VALUES (0, 0)`)
		s.sources[name] = pgsource.Table[int, item](s.db.URL, name)
	}
	return s
}

func (s *sharing) start(name string, from []byte, beforeEmit func(record) error) *sourcetest.Run[int, item] {
	return sourcetest.Start[int, item](s.t, hooked{s.sources[name], beforeEmit}, from, s.host(name))
}

func (s *sharing) host(name string) func(*source.Host) {
	return func(h *source.Host) {
		h.App = s.db.schema
		h.Name = name
		h.Table = name != "outbox"
		h.Share = func(key, value any) any {
			first, _ := s.shared.LoadOrStore(key, value)
			return first
		}
	}
}

// open adds a source to the app without running it, and returns its host.
func (s *sharing) open(name string, src any, position []byte) source.Host {
	host := source.Host{
		Logger: slog.New(slog.DiscardHandler), Warn: func(error) {}, Report: func(string, float64) {},
		Position: func(context.Context) ([]byte, error) { return position, nil },
	}
	s.host(name)(&host)
	must(s.t, src.(source.Opener).Open(s.t.Context(), host))
	return host
}

// restart simulates a new process, once the server has released the slot.
func (s *sharing) restart() {
	s.db.await(s.t, "SELECT bool_or(active) IS NOT TRUE"+s.db.slot())
	s.shared.Clear()
}

// load runs a table's source until it has caught up, and returns its position.
func (s *sharing) load(name string) []byte {
	run := s.start(name, nil, accept)
	awaitRecords(run, 1)
	must(s.t, run.Stop())
	return run.State().Position
}

// awaitConfirmations waits until the slot's reader has had time to confirm what its sources have committed.
func (db database) awaitConfirmations(t *testing.T) {
	for range 3 {
		now := db.value(t, `SELECT now()`)
		db.await(t, "SELECT reply_time > '"+now+"' FROM pg_stat_replication WHERE pid = (SELECT active_pid"+db.slot()+" AND NOT temporary)")
	}
}

func (db database) value(t *testing.T, query string) string {
	return strings.Trim(db.Query(t, query), "[]")
}

func accept(record) error { return nil }

func awaitRecords(run *sourcetest.Run[int, item], n int) state {
	return run.Await(func(s state) bool { return s.CaughtUp && len(s.Records) == n })
}

func TestFailedTableNeitherDelaysOthersNorMissesChanges(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newSharing(t, "healthy", "failing")
	healthy := s.start("healthy", nil, accept)
	failing := s.start("failing", nil, func(r record) error {
		if r.Key == 2 {
			return errors.New("crashed")
		}
		return nil
	})
	awaitRecords(healthy, 1)
	awaitRecords(failing, 1)
	s.db.Query(t, `INSERT INTO healthy VALUES (1, 1); INSERT INTO failing VALUES (1, 1)`)
	s.db.Query(t, `INSERT INTO healthy VALUES (2, 2); INSERT INTO failing VALUES (2, 2)`)
	expectError(t, failing.Wait(), "crashed")
	s.db.Query(t, `INSERT INTO healthy SELECT n, n FROM generate_series(3, 5000) n; INSERT INTO failing SELECT n, n FROM generate_series(3, 5000) n`)
	awaitRecords(healthy, 5001)

	var writing sync.WaitGroup
	writing.Go(func() {
		s.db.Query(t, `DO $$ BEGIN FOR n IN 5001..7000 LOOP INSERT INTO failing VALUES (n, n); COMMIT; END LOOP; END $$`)
	})
	recovered := awaitRecords(s.start("failing", failing.State().Position, accept), 6999)
	writing.Wait()
	for i, r := range recovered.Records {
		if r.Key != i+2 || r.Snapshot {
			t.Fatalf("record %d after the failure is %+v", i, r)
		}
	}
	s.db.await(t, "SELECT count(*) = 1"+s.db.slot())
}

func TestTableLoadsWhileOthersContinue(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSharing(t, "steady", "altered")
	steady := s.start("steady", nil, accept)
	var isLoading atomic.Bool
	mayFinish := make(chan struct{})
	altered := s.start("altered", nil, func(r record) error {
		if r.Snapshot && r.Value.V == "7" {
			isLoading.Store(true)
			<-mayFinish
		}
		return nil
	})
	awaitRecords(altered, 1)
	s.db.Query(t, `ALTER TABLE altered ALTER v TYPE bigint USING 7`)
	await.True(t, "the table is being reloaded", isLoading.Load)
	s.db.Query(t, `INSERT INTO steady VALUES (1, 1); INSERT INTO altered VALUES (1, 1)`)
	if got := awaitRecords(steady, 2).Figures["snapshots"]; got != 1 {
		t.Errorf("the other table took %v snapshots, want 1", got)
	}
	close(mayFinish)
	awaitRecords(altered, 4) // the first load, Clear, the second load, and the insert
}

func TestSlotThatKeepsGettingLostIsNotRecreatedAtOnce(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newSharing(t, "items")
	var position []byte
	await.True(t, "the source waits before it reloads again", func() bool {
		run := s.start("items", position, accept)
		run.Await(func(s state) bool { return s.CaughtUp || s.Ended })
		if err := run.Stop(); err != nil {
			expectError(t, err, "was lost again")
			return true
		}
		position = run.State().Position
		s.db.await(t, "SELECT bool_or(active) IS NOT TRUE"+s.db.slot())
		s.db.Query(t, "SELECT pg_drop_replication_slot(slot_name)"+s.db.slot())
		return false
	})
}

func TestRestoreStopsASourceThatCannotTell(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSharing(t, "ahead", "behind")
	positions := map[string][]byte{}
	for name := range s.sources {
		positions[name] = s.load(name)
	}
	positions["ahead"][lsnAt] = 0x7f // as if the server's WAL had once been much longer
	for _, name := range []string{"ahead", "behind"} {
		expectError(t, s.start(name, positions[name], accept).Wait(), "restored to an earlier state")
	}
}

func TestOneLostPositionStopsTheDatabaseBeforeAnythingChanges(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSharing(t, "busy", "quiet")
	s.db.Query(t, outbox)
	busy := s.load("busy")
	quiet := s.load("quiet")
	s.restart()
	_, inserts := readInserts[item](t, s.db, nil)
	busy[timelineAt] = 1 // as if the server had been promoted without this timeline's changes
	expectStop := func(want, advice string) {
		t.Helper()
		s.restart()
		s.open("busy", s.sources["busy"], busy)
		s.open("outbox", pgsource.Inserts[item](s.db.URL, "outbox"), inserts)
		err := s.start("quiet", quiet, accept).Wait()
		if loss, ok := errors.AsType[*plan.SharedLoss](err); !ok || fmt.Sprint(loss.Sources) != want {
			t.Fatalf("got the error %#v, want a loss of the sources %s", err, want)
		}
		expectError(t, err, advice)
	}
	expectStop("[busy quiet]", "; check that the URL")
	s.db.Query(t, "SELECT pg_drop_replication_slot(slot_name)"+s.db.slot())
	expectStop("[busy outbox quiet]", `; first stop deleting rows from "outbox"`)
	s.db.Expect(t, "SELECT count(*)"+s.db.slot(), "[[0]]")
}

// pauseSnapshot returns a hook that makes a source wait at the first row of its snapshot. awaitPause waits for that.
func pauseSnapshot(t *testing.T) (hook func(record) error, awaitPause, resume func()) {
	var isPaused atomic.Bool
	paused, resume := context.WithCancel(t.Context())
	hook = func(record) error {
		isPaused.Store(true)
		<-paused.Done()
		return nil
	}
	return hook, func() { await.True(t, "the snapshot has begun", isPaused.Load) }, resume
}

func TestSnapshotSurvivesAFailureOfTheLead(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSharing(t, "steady", "loading")
	s.db.Query(t, `INSERT INTO loading SELECT n, n FROM generate_series(1, 2999) n`)
	steady := s.start("steady", nil, accept)
	awaitRecords(steady, 1)
	hook, awaitPause, resume := pauseSnapshot(t)
	loading := s.start("loading", nil, hook)
	awaitPause()
	s.db.Query(t, "SELECT pg_terminate_backend(active_pid)"+s.db.slot())
	expectError(t, steady.Wait(), "replication")
	resume()
	expectError(t, loading.Wait(), "replication")
	if got := awaitRecords(s.start("loading", loading.State().Position, accept), 0).Figures["snapshots"]; got != 1 {
		t.Errorf("the table took %v snapshots, want 1", got)
	}
}

func TestSnapshotGivesWayToAMigration(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	hook, awaitPause, resume := pauseSnapshot(t)
	r.startWith(hook)
	awaitPause()
	r.db.Query(t, `SET lock_timeout = '30s'; ALTER TABLE items ADD more int`)
	resume()
	expectError(t, r.run.Wait(), "has given way")
	r.stop()
	r.catchUp()
}

// While a deploy loads a new table, only that source's copy of the slot keeps the previous version from discarding its WAL.
func TestFailedReadKeepsTheCopyOfTheSlot(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSharing(t, "added")
	previous := newRig(t, s.db, items)
	previous.start()
	previous.awaitCopy()
	host := s.open("added", s.sources["added"], nil)
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() { s.sources["added"].(source.Watcher).Watch(t.Context(), host) })
	position := s.load("added")

	s.db.Query(t, `INSERT INTO added VALUES (1, 1)`)
	s.db.Query(t, `DELETE FROM items`)
	previous.awaitCopy()
	s.db.awaitConfirmations(t)
	if got := awaitRecords(s.start("added", position, accept), 1).Figures["snapshots"]; got != 1 {
		t.Errorf("the table took %v snapshots, want 1", got)
	}
}
