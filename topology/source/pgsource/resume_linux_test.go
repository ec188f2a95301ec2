package pgsource_test

import (
	"context"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/pgsource"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

func TestConformance(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	db := newDatabase(t)
	db.Query(t, items)
	sourcetest.Conform(t, func(t *testing.T) sourcetest.Case[int, item] {
		return sourcetest.Case[int, item]{
			New:  func() source.Source[int, item] { return pgsource.Table[int, item](db.URL, "items") },
			Want: []record{{Key: 1, Value: item{"a"}}, {Key: 2, Value: item{"b"}}}, Table: true,
		}
	})
}

const manyItems = `INSERT INTO items SELECT n, n FROM generate_series(3, 3002) n`

func TestCrashDuringTheSnapshot(t *testing.T) {
	t.Parallel()
	r := newRig(t, newDatabase(t), items+manyItems)
	r.crashAt(1500)
	if len(r.earlier.Records) == 0 {
		t.Fatal("the snapshot has no checkpoints")
	}
	r.db.Query(t, `DELETE FROM items WHERE id < 10`)
	r.start()
	r.awaitCopy()
	r.db.await(t, "SELECT count(*) = 1"+r.db.slot())
}

func TestInterruptedSnapshotIsNotReplacedFromAnotherHistory(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := newRig(t, newDatabase(t), items+manyItems)
	r.crashAt(1500)
	interrupted := r.earlier.Position
	for reason, changedByte := range map[string]int{"another server": systemAt, "restored to an earlier state": lastAt} {
		r.earlier.Position = slices.Clone(interrupted)
		r.earlier.Position[changedByte]++
		r.expectCannotResume(reason)
	}
}

func TestBadRowDoesNotRepeatTheSnapshot(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	db := newDatabase(t)
	db.Query(t, items+`INSERT INTO items VALUES (3, NULL)`)
	emitted := 0
	var table source.Source[int, item] = hooked{pgsource.Table[int, item](db.URL, "items"), func(record) error {
		emitted++
		return nil
	}}
	for range 3 {
		expectError(t, sourcetest.Start(t, table, nil, db.host).Wait(), "can't hold NULL")
	}
	if emitted != 2 {
		t.Errorf("three attempts emitted %d rows, want 2", emitted)
	}
	db.Query(t, `UPDATE items SET v = '' WHERE id = 3`)
	if got := sourcetest.Read(t, table, db.host).Records; len(got) != 3 {
		t.Errorf("got the records %v", got)
	}
}

func TestRowThatEmitRejectsDoesNotRepeatTheSnapshot(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	db := newDatabase(t)
	db.Query(t, items)
	emitted := 0
	var table source.Source[int, item] = hooked{pgsource.Table[int, item](db.URL, "items"), func(record) error {
		emitted++
		return source.ErrBadRecord
	}}
	for range 2 {
		expectError(t, sourcetest.Start(t, table, nil, db.host).Wait(), "when the row changes")
	}
	if emitted != 1 {
		t.Errorf("two attempts emitted %d rows, want 1", emitted)
	}
}

func TestCrashesInALargeTransaction(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	r.start()
	r.awaitCopy()
	r.stop()
	r.db.Query(t, manyItems)
	r.db.Query(t, `INSERT INTO items VALUES (3003, ''), (3004, '')`)
	for _, c := range []struct{ crash, leastCommitted int }{{500, 2}, {1500, 1002}, {1501, 1002}, {3002, 2002}, {3004, 3002}} {
		r.crashAt(c.crash)
		if got := len(r.earlier.Records); got < c.leastCommitted {
			t.Fatalf("after a crash at row %d, %d records are committed, want at least %d", c.crash, got, c.leastCommitted)
		}
	}
	r.start()
	for i, got := range slices.Concat(r.earlier.Records, r.awaitCopy().Records) {
		if got.Key != i+1 {
			t.Fatalf("record %d has the key %d", i+1, got.Key)
		}
	}
}

func TestBlockedSourceReportsWALAndConfirmsNothing(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	r.startWith(func(r record) error {
		if !r.Snapshot {
			<-t.Context().Done()
		}
		return t.Context().Err()
	})
	r.awaitCopy()
	r.db.Query(t, manyItems)
	end := strings.Trim(r.db.Query(t, `SELECT pg_current_wal_lsn()`), "[]")
	now := strings.Trim(r.db.Query(t, `SELECT now()`), "[]")
	r.run.Await(func(s state) bool { return s.Figures["retained_wal_bytes"] > 100_000 })
	r.db.await(t, "SELECT reply_time > '"+now+"' FROM pg_stat_replication WHERE pid = (SELECT active_pid"+r.db.slot()+" AND NOT temporary)")
	r.db.Expect(t, "SELECT bool_and(confirmed_flush_lsn < '"+end+"')"+r.db.slot(), "[[t]]")
}

func TestIdleTableReleasesWAL(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	r.start()
	r.awaitCopy()
	end := strings.Trim(r.db.Query(t, `CREATE TABLE busy AS SELECT generate_series(1, 1000); SELECT pg_current_wal_insert_lsn()`), "[]")
	r.db.await(t, "SELECT confirmed_flush_lsn > '"+end+"'"+r.db.slot())
	// A checkpoint logs the running transactions, which the server otherwise does every 15 seconds.
	r.db.await(t, "SELECT pg_sleep(0.2); CHECKPOINT; SELECT restart_lsn > '"+end+"'"+r.db.slot())
	r.stop()
	r.db.Query(t, `DELETE FROM items`)
	r.start()
	r.awaitCopy()
}

// staleConfirmer only ever tells its source about one position.
type staleConfirmer struct {
	hooked
	position []byte
}

func (s staleConfirmer) Confirm(ctx context.Context, _ []byte) error {
	return s.hooked.Confirm(ctx, s.position)
}

// Some servers would move the slot back. It would then seem to have changes that it has discarded.
func TestStalePositionIsNotConfirmed(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := copied(t, newDatabase(t))
	stale := slices.Clone(r.earlier.Position)
	binary.BigEndian.PutUint64(stale[lsnAt:], 1)
	before := r.db.value(t, "SELECT confirmed_flush_lsn"+r.db.slot())
	r.db.Query(t, `DELETE FROM items WHERE id = 1`)
	table := staleConfirmer{hooked{pgsource.Table[int, item](r.db.URL, "items"), accept}, stale}
	r.run = sourcetest.Start[int, item](t, table, r.earlier.Position, r.db.host)
	r.awaitCopy()
	r.db.awaitConfirmations(t)
	r.db.Expect(t, "SELECT flush_lsn >= '"+before+"' FROM pg_stat_replication WHERE pid = (SELECT active_pid"+r.db.slot()+")", "[[t]]")
}

// copied returns a rig whose source has copied the table and stopped.
func copied(t *testing.T, db database) *rig {
	r := newRig(t, db, items)
	r.catchUp()
	return r
}

func (r *rig) catchUp() {
	r.t.Helper()
	r.start()
	r.awaitCopy()
	r.stop()
}

func TestSlotIsGoneOrAhead(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := copied(t, newDatabase(t))
	r.db.Query(t, "SELECT pg_drop_replication_slot(slot_name)"+r.db.slot())
	r.expectReload("was dropped")

	r.db.Query(t, `DELETE FROM items WHERE id = 1`)
	r.db.Query(t, "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn())"+r.db.slot())
	r.expectReload("ahead of the source's position")
}

// While a deploy loads a new table, the previous version still reads the slot.
func TestSecondProcessReadsACopyOfTheSlot(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	r.start()
	r.awaitCopy()
	other := &rig{t: t, db: r.db}
	isBlocked := make(chan struct{})
	other.startWith(func(r record) error {
		if r.Key == 4 {
			<-isBlocked
		}
		return nil
	})
	other.awaitCopy()
	r.db.Query(t, `INSERT INTO items VALUES (3, 'c')`)
	r.awaitCopy()
	other.awaitCopy()

	r.db.Query(t, `INSERT INTO items VALUES (4, 'd')`)
	r.awaitCopy()
	r.db.awaitConfirmations(t)
	r.db.await(t, "SELECT max(confirmed_flush_lsn) FILTER (WHERE NOT temporary) <= min(confirmed_flush_lsn) FILTER (WHERE temporary)"+r.db.slot())
	must(t, r.run.Stop())
	close(isBlocked)
	expectError(t, other.run.Wait(), "has released replication slot")
	other.stop()
	other.start()
	if got := other.awaitCopy().Figures["snapshots"]; got != 1 {
		t.Errorf("the second process took %v snapshots, want 1", got)
	}
}

func TestDroppedPublicationDoesNotBlockTheSlot(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := copied(t, newDatabase(t))
	slot := strings.Trim(r.db.Query(t, "SELECT slot_name"+r.db.slot()), "[]")
	r.db.Query(t, "DROP PUBLICATION "+slot+"_tables")
	r.db.Query(t, `UPDATE items SET v = 'unpublished'`)
	await.True(t, "an attempt gets past the changes without a publication", func() bool {
		r.start()
		defer r.stop()
		r.run.Await(func(s state) bool { return s.CaughtUp || s.Ended })
		r.db.Query(t, `UPDATE items SET v = v || '.'`)
		want := r.db.Query(t, "SELECT id, v FROM items ORDER BY id")
		return !r.run.Await(func(s state) bool { return s.Ended || (s.CaughtUp && r.rows(s) == want) }).Ended
	})
}

func TestServerLosesHistory(t *testing.T) {
	t.Parallel()
	r := copied(t, newDatabase(t))
	r.db = ownServer(t, settings...)
	r.db.Query(t, items)
	r.expectCannotResume("another server")

	// A crash loses nothing, although the slot may go back.
	r.db.Query(t, `UPDATE items SET v = 'before the backup'`)
	r.catchUp()
	r.db.Kill(t)
	backup := filepath.Join(t.TempDir(), "backup")
	must(t, exec.Command("cp", "-a", r.db.Dir, backup).Run())
	r.db.Start(t)
	r.db.Query(t, `UPDATE items SET v = 'lost'`)
	r.catchUp()

	// A restored disk has the slot and the same timeline, and soon passes the stored position.
	r.db.Kill(t)
	must(t, os.RemoveAll(r.db.Dir))
	must(t, exec.Command("cp", "-a", backup, r.db.Dir).Run())
	r.db.Start(t)
	r.db.Query(t, `SELECT pg_switch_wal(); INSERT INTO items VALUES (3, 'c')`)
	r.expectCannotResume("restored to an earlier state")

	replica := r.db.Replica(t)
	replica.Query(t, `SELECT pg_promote()`)
	r.db.Query(t, `UPDATE items SET v = 'not replicated'`)
	r.catchUp()
	r.db.Server = replica
	r.db.Query(t, `SELECT pg_switch_wal(); DELETE FROM items WHERE id = 3`)
	r.expectCannotResume("has lost the changes")

	r.db.Query(t, `ALTER SYSTEM SET max_slot_wal_keep_size = 0`)
	r.db.Query(t, `SELECT pg_reload_conf()`)
	r.db.await(t, `SELECT pg_switch_wal(); CHECKPOINT; SELECT wal_status = 'lost'`+r.db.slot())
	r.expectReload("max_slot_wal_keep_size")

	// A restored server is caught while its WAL is short of the position. It must stay caught when its slot is gone too.
	r.db.Kill(t)
	must(t, os.RemoveAll(backup))
	must(t, exec.Command("cp", "-a", r.db.Dir, backup).Run())
	r.db.Start(t)
	r.db.Query(t, `SELECT pg_switch_wal(); UPDATE items SET v = 'lost again'`)
	r.catchUp()
	r.db.Kill(t)
	must(t, os.RemoveAll(r.db.Dir))
	must(t, exec.Command("cp", "-a", backup, r.db.Dir).Run())
	r.db.Start(t)
	r.start()
	expectError(t, r.run.Wait(), "restored to an earlier state")
	r.stop()
	r.db.Query(t, "SELECT pg_drop_replication_slot(slot_name)"+r.db.slot())
	for range 2 {
		r.db.Query(t, `SELECT pg_switch_wal(); UPDATE items SET v = 'past the position'`)
	}
	r.expectCannotResume("restored to an earlier state")
}
