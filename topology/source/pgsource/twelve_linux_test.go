package pgsource_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
	"github.com/leatlog/leat/topology/source/pgsource"
)

// twelveTables creates the tables t0 to t11, each of whose rows refers to a row of another table. The workload never touches
// the rows 1 to 10, which only refer to each other. t0 is partitioned.
const twelveTables = `CREATE EXTENSION pg_stat_statements;
	CREATE TABLE t0 (id int PRIMARY KEY, next int, v int) PARTITION BY RANGE (id);
	CREATE TABLE t0_low PARTITION OF t0 FOR VALUES FROM (0) TO (30);
	CREATE TABLE t0_high PARTITION OF t0 FOR VALUES FROM (30) TO (100);
	CREATE TABLE results (id int PRIMARY KEY, v text);
	DO $$ BEGIN FOR n IN 0..11 LOOP
		EXECUTE format('CREATE TABLE IF NOT EXISTS t%s (id int PRIMARY KEY, next int, v int)', n);
		EXECUTE format('INSERT INTO t%s SELECT id, id, id FROM generate_series(1, 40) id', n);
	END LOOP; END $$;
	CREATE FUNCTION pick() RETURNS int LANGUAGE sql AS 'SELECT 11 + floor(random() * 30)';
	CREATE FUNCTION change_a_row() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
		EXECUTE format(CASE WHEN random() < 0.03 THEN 'DELETE FROM t%s WHERE id = $1'
			ELSE 'INSERT INTO t%s VALUES ($1, pick(), pick()) ON CONFLICT (id) DO UPDATE SET next = pick(), v = pick()' END,
			floor(random() * 12)) USING pick();
	END $$`

// joinsOf lists the joins of the first tables, as pairs of a table and the one that its column next refers to. The first eleven
// form a balanced tree, and the twelfth is joined with that tree's result.
func joinsOf(tables int) [][2]int {
	return [][2]int{{0, 1}, {2, 3}, {4, 5}, {6, 7}, {8, 9}, {0, 2}, {4, 6}, {8, 10}, {0, 4}, {0, 8}, {0, 11}}[:tables-1]
}

// joinTopology joins the first tables, and concatenates their values.
func joinTopology(url string, tables int) *topology.Topology {
	type (
		row struct {
			Next int
			V    string
		}
		result struct {
			ID int `db:",key"`
			V  string
		}
	)
	t := topology.New()
	var joined []*topology.Table[int, row]
	for n := range tables {
		name := fmt.Sprint("t", n)
		joined = append(joined, t.TableFromSource(name, pgsource.Table[int, row](url, name)))
	}
	for _, pair := range joinsOf(tables) {
		joined[pair[0]] = joined[pair[0]].JoinForeign(fmt.Sprint("with-t", pair[1]), joined[pair[1]],
			func(r row) int { return r.Next }, func(r, other row) row { return row{r.Next, r.V + " " + other.V} })
	}
	joined[0].ToSink("results", postgres.Upsert(url, "results", func(id int, r row) result { return result{id, r.V} }))
	return t
}

// selectJoin returns the query that joinTopology must equal.
func selectJoin(tables int) string {
	values := []string{"t0.v"}
	from := "t0"
	var conditions []string
	for _, pair := range joinsOf(tables) {
		values = append(values, fmt.Sprintf("t%d.v", len(values)))
		from += fmt.Sprint(", t", pair[1])
		conditions = append(conditions, fmt.Sprintf("t%d.next = t%d.id", pair[0], pair[1]))
	}
	return "SELECT t0.id, concat_ws(' ', " + strings.Join(values, ", ") + ") FROM " + from + " WHERE " + strings.Join(conditions, " AND ")
}

// repeat calls a function about 50 times a second with a connection to the primary, until stop is called. It reconnects after errors.
func repeat(t *testing.T, url string, call func(context.Context, *pgx.Conn) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		var conn *pgx.Conn
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			if conn == nil {
				conn, _ = pgx.Connect(ctx, url+" target_session_attrs=primary") // it fails during the failover
			}
			if conn != nil && (call(t.Context(), conn) != nil || ctx.Err() != nil) {
				conn.Close(ctx)
				conn = nil
			}
		}
		if conn != nil {
			conn.Close(ctx)
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// startStandby returns a standby of db. From version 17 on, it is set up for failover slots, as the guide describes.
func startStandby(t *testing.T, db database) (standby *pgtest.Server, hasFailoverSlots bool) {
	standby = db.Replica(t, "--create-slot", "--slot=standby")
	if db.Query(t, `SELECT current_setting('server_version_num')::int >= 170000`) == "[[f]]" {
		return standby, false
	}
	db.Query(t, `ALTER SYSTEM SET synchronized_standby_slots = 'standby'`)
	db.Query(t, `SELECT pg_reload_conf()`)
	standby.Query(t, `ALTER SYSTEM SET sync_replication_slots = on`)
	standby.Query(t, `ALTER SYSTEM SET hot_standby_feedback = on`)
	standby.Query(t, `SELECT pg_reload_conf()`)
	return standby, true
}

func hasLogged(p *procs.Process, line string) bool {
	log, err := os.ReadFile(p.Log)
	return err == nil && bytes.Contains(log, []byte(line))
}

func TestTwelveTablesSurviveMaintenanceAndAFailover(t *testing.T) {
	thirdparty.Test(t)
	t.Parallel()
	db := ownServer(t, "--wal_level=logical", "--synchronous_commit=on", "--shared_preload_libraries=pg_stat_statements")
	db.Query(t, twelveTables)
	standby, hasFailoverSlots := startStandby(t, db)
	url := db.URL + "," + standby.Dir
	broker := brokertest.Start(t, brokertest.InMemoryDisk())

	stopWorkload := repeat(t, url, func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, `SELECT change_a_row(), change_a_row()`)
		return err
	})
	// awaitProgress waits until the output has a new change to row 0 of several tables.
	marker := 0
	awaitProgress := func(tables int) {
		t.Helper()
		marker++
		for _, n := range []int{0, 3, 5, tables - 1} {
			db.Query(t, fmt.Sprintf(`UPDATE t%d SET v = %d WHERE id = 0`, n, marker))
		}
		awaitResult(t, db, "[[t]]", `SELECT v = (SELECT concat_ws FROM (`+selectJoin(tables)+`) want WHERE id = 0) FROM results WHERE id = 0`)
	}
	for n := range 12 {
		db.Query(t, fmt.Sprintf(`INSERT INTO t%d VALUES (0, 0, 0)`, n))
	}
	app := startApp(t, "eleven tables", broker.Addr(), url)
	awaitProgress(11)
	const countUntouched = `SELECT count(*) FROM results WHERE id BETWEEN 1 AND 10`
	awaitResult(t, db, "[[10]]", countUntouched)
	stopReader := repeat(t, url, func(ctx context.Context, conn *pgx.Conn) error {
		var rows int
		err := conn.QueryRow(ctx, countUntouched).Scan(&rows)
		if err == nil && rows != 10 {
			t.Errorf("a reader has seen only %d of the 10 untouched rows", rows)
		}
		return err
	})

	db.Query(t, `ALTER TABLE t3 ALTER v TYPE bigint`)
	db.Query(t, `ALTER TABLE t5 ADD more int DEFAULT 5, ALTER next TYPE bigint`)
	db.Query(t, `CREATE TABLE t0_new PARTITION OF t0 FOR VALUES FROM (100) TO (200)`)
	db.Query(t, `INSERT INTO t0 VALUES (100, 1, 1)`)
	awaitProgress(11)
	db.Query(t, `DROP TABLE t0_high; CREATE TABLE t0_high PARTITION OF t0 FOR VALUES FROM (30) TO (100)`)
	killAndRestart(t, app)
	awaitProgress(11)

	previous := app
	app = startApp(t, "twelve tables", broker.Addr(), url)
	awaitResult(t, db, "[[1]]", `SELECT count(*) FROM pg_publication_rel WHERE prrelid = 't11'::regclass`)
	awaitProgress(11)
	for began := time.Now(); !hasLogged(app, readyLine); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 4*await.Timeout { // two versions with 21 tasks each keep a small machine busy
			t.Fatal("the next version isn't ready")
		}
	}
	previous.Signal(syscall.SIGTERM)
	awaitProgress(12)
	db.Expect(t, `SELECT sum(calls) FROM pg_stat_statements WHERE query ~ '^SELECT "id".* FROM t11$'`, "[[1]]") // it was loaded only once
	db.Kill(t)
	db.Start(t)
	awaitProgress(12)

	awaitResult(t, db, "[[streaming]]", `SELECT state FROM pg_stat_replication WHERE application_name = 'walreceiver'`)
	if hasFailoverSlots {
		awaitResult(t, database{Server: standby}, "[[1]]", `SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary`)
		db.Kill(t)
	} else {
		db.Stop(t)
	}
	db.Server = standby
	db.Query(t, `SELECT pg_promote()`)
	awaitProgress(12)

	stopWorkload()
	awaitResult(t, db, "[]", fmt.Sprintf(selectDifferences, "results", selectJoin(12)))
	stopReader()
	awaitResult(t, db, "[[1]]", `SELECT count(*) FROM pg_replication_slots`)
	hasReloaded := db.Query(t, `SELECT count(*) > 0 FROM pg_stat_statements WHERE query ~ '^SELECT "id".* FROM t[1-9]'`) == "[[t]]"
	if hasReloaded == hasFailoverSlots {
		t.Errorf("reloaded after the failover: %t, with failover slots: %t", hasReloaded, hasFailoverSlots)
	}
	expectFewQueries(t, db)
}

// expectFewQueries waits for a period in which the idle app sends at most five queries a second. Its sink takes a while to slow down.
func expectFewQueries(t *testing.T, db database) {
	var rates []float64
	for range 5 {
		began := time.Now()
		db.Query(t, `SELECT pg_stat_statements_reset()`)
		time.Sleep(10 * time.Second) // the measured period
		calls, err := strconv.ParseFloat(strings.Trim(db.Query(t, `SELECT sum(calls) FROM pg_stat_statements WHERE query !~ 'pg_stat_statements'`), "[]"), 64)
		must(t, err)
		rates = append(rates, calls/time.Since(began).Seconds())
		if slices.Min(rates) <= 5 {
			t.Logf("the idle app sends %.1f queries a second", slices.Min(rates))
			return
		}
	}
	t.Errorf("the idle app sends %.1f queries a second: %s", rates, db.Query(t, `SELECT calls, left(query, 60) FROM pg_stat_statements`))
}
