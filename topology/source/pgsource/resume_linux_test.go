package pgsource_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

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
			New: func() source.Source[int, item] {
				// An app would retry until the server has released the slot.
				db.await(t, "SELECT bool_or(active) IS NOT TRUE"+database{schema: "test"}.slot())
				return pgsource.Table[int, item](db.URL, "items")
			},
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
	r.db.Expect(t, "SELECT count(*)"+r.db.slot(), "[[1]]")
}

func TestBadRowDoesNotRepeatTheSnapshot(t *testing.T) {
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
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	r.start()
	r.awaitCopy()
	r.stop()
	r.db.Query(t, manyItems)
	r.db.Query(t, `INSERT INTO items VALUES (3003, ''), (3004, '')`)
	for _, c := range []struct{ crash, committed int }{{500, 2}, {1500, 1002}, {1003, 1002}, {3002, 2002}, {3004, 3002}} {
		r.crashAt(c.crash)
		if got := len(r.earlier.Records); got != c.committed {
			t.Fatalf("after a crash at row %d, %d records are committed, want %d", c.crash, got, c.committed)
		}
	}
	r.start()
	if got := len(r.awaitCopy().Records); got != 2 {
		t.Errorf("got %d more records, want 2", got)
	}
}

func TestBlockedSourceReportsWALAndConfirmsNothing(t *testing.T) {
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
	r.db.await(t, "SELECT reply_time > '"+now+"' FROM pg_stat_replication WHERE pid = (SELECT active_pid"+r.db.slot()+")")
	r.db.Expect(t, "SELECT confirmed_flush_lsn < '"+end+"'"+r.db.slot(), "[[t]]")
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
	t.Parallel()
	r := copied(t, newDatabase(t))
	r.db.Query(t, "SELECT pg_drop_replication_slot(slot_name)"+r.db.slot())
	r.expectCannotResume("no longer exists")

	r.db.Query(t, `DELETE FROM items WHERE id = 1`)
	r.db.Query(t, "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn())"+r.db.slot())
	r.expectCannotResume("ahead of the stored position")
}

func TestSlotInUseIsNotTakenOver(t *testing.T) {
	t.Parallel()
	r := newRig(t, newDatabase(t), items)
	r.start()
	r.awaitCopy()
	other := &rig{t: t, db: r.db}
	other.start()
	expectError(t, other.run.Wait(), "give this app another ID")
	r.db.Query(t, `DELETE FROM items`)
	r.awaitCopy()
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
	r.expectCannotResume("max_slot_wal_keep_size")
}
