package postgres_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// retry writes a record as an app does, which reads the position before each attempt.
func retry(t *testing.T, target sink.Target[string, int], from int64, r record) {
	t.Helper()
	var err error
	for range 3 {
		var position int64
		if position, err = target.Position(t.Context(), partition); err == nil && position != from {
			t.Fatalf("the position is %d, want %d", position, from)
		} else if err == nil {
			err = write(t, target, from, r)
		}
		if err == nil || errors.Is(err, sink.ErrRejected) {
			break
		}
	}
	must(t, err)
}

func TestDroppedTableIsCreatedAgain(t *testing.T) {
	db := database(t)
	target := postgres.Insert(db.URL, "counts", newCount, postgres.CreateTable())
	must(t, write(t, target, 0, record{Key: "a"}))
	db.Query(t, "DROP TABLE counts")
	retry(t, target, 1, record{Key: "b"})
	db.Expect(t, "SELECT word FROM counts", "[[b]]")
}

func TestPositionFollowsTheTable(t *testing.T) {
	db := database(t)
	db.Query(t, `CREATE SCHEMA "First"`)
	first := postgres.Insert(db.URL, "First.counts", newCount, postgres.CreateTable())
	must(t, write(t, first, 0, record{Key: "a"}))
	db.Query(t, `ALTER TABLE "First".counts SET SCHEMA public`)
	second := postgres.Insert(db.URL, "counts", newCount)
	retry(t, second, 1, record{Key: "b"})
	if err := write(t, first, 1, record{Key: "stale"}); !errors.Is(err, sink.ErrFenced) {
		t.Errorf("a process with the former name of the table: got %v", err)
	}
	if position, err := first.Position(t.Context(), partition); position != 2 {
		t.Errorf("the position in the former schema is %d, %v", position, err)
	}
	db.Query(t, `DROP TABLE leat_positions; ALTER TABLE counts SET SCHEMA "First"`) // Position has copied it
	retry(t, first, 2, record{Key: "c"})
	db.Expect(t, `SELECT word FROM "First".counts ORDER BY word`, "[[a] [b] [c]]")
	db.Query(t, `DROP SCHEMA "First" CASCADE`)
}

// The former primary stays up and only refuses writes, so its connections do not break.
func TestPromotedReplicaGetsTheRows(t *testing.T) {
	slow.Test(t)
	old := database(t).Replica(t)
	old.Query(t, "SELECT pg_promote()") // a server of its own, which the test can make read-only
	promoted := old.Replica(t)
	target := postgres.Insert(old.URL+","+promoted.Dir, "counts", newCount, postgres.CreateTable())
	must(t, write(t, target, 0, record{Key: "a"}))
	await.True(t, "the replica has the row", func() bool {
		return promoted.Query(t, "SELECT to_regclass('counts') IS NOT NULL") == "[[t]]" && promoted.Query(t, "SELECT word FROM counts") == "[[a]]"
	})
	promoted.Query(t, "SELECT pg_promote()")
	must(t, write(t, target, 1, record{Key: "lost"}))
	old.Query(t, "ALTER SYSTEM SET default_transaction_read_only = on")
	old.Query(t, "SELECT pg_reload_conf()")
	await.True(t, "the former primary is read-only", func() bool { return old.Query(t, "SHOW transaction_read_only") == "[[on]]" })
	if err := write(t, target, 2, record{Key: "c"}); err == nil || errors.Is(err, sink.ErrRejected) {
		t.Fatalf("a write to the former primary: got %v", err)
	}
	retry(t, target, 1, record{Key: "b"})
	promoted.Expect(t, "SELECT word FROM counts ORDER BY word", "[[a] [b]]")
}

// pooler starts PgBouncer with transaction pooling, and returns its connection string.
func pooler(t *testing.T, s *server) string {
	const program = "/usr/sbin/pgbouncer"
	if _, err := os.Stat(program); err != nil {
		t.Skip("PgBouncer is not installed: apt-get install pgbouncer")
	}
	config, url := filepath.Join(s.Dir, "pgbouncer.ini"), s.URL+" port=6432"
	must(t, os.WriteFile(config, fmt.Appendf(nil, "[databases]\npostgres = host=%[1]s user=postgres\n[pgbouncer]\nunix_socket_dir = %[1]s\n"+
		"listen_port = 6432\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 3\nserver_round_robin = 1\n", s.Dir), 0o644))
	cmd := s.Command("postgres", config)
	cmd.Path = program
	cmd.Args[0] = program
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	await.True(t, "PgBouncer answers", func() bool {
		conn, err := pgx.Connect(t.Context(), url)
		return err == nil && conn.Close(t.Context()) == nil
	})
	return url
}

func TestBehindPgBouncer(t *testing.T) {
	db := database(t)
	url := pooler(t, db)
	targets := []sink.Target[string, int]{
		postgres.Insert(url, "inserted", newCount, postgres.CreateTable()), postgres.Upsert(url, "upserted", newCount, postgres.CreateTable()),
	}
	var wait sync.WaitGroup
	for n := range int32(6) {
		target := targets[n%2]
		p := sink.Partition{Number: n}
		t.Cleanup(func() { _ = target.(interface{ Close() error }).Close() })
		wait.Go(func() {
			for i := range 10 {
				records := []record{{Key: fmt.Sprint(n, i, "a")}, {Key: fmt.Sprint(n, i, "b")}, {Key: fmt.Sprint(n, i, "a"), Null: true}}[:2+n%2]
				from, err := target.Position(t.Context(), p)
				if err = errors.Join(err, target.Write(t.Context(), sink.Batch[string, int]{Partition: p, From: from, To: from + 1, Records: records})); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wait.Wait()
	db.Expect(t, "SELECT (SELECT count(*) FROM inserted), (SELECT count(*) FROM upserted)", "[[60 30]]")
}
