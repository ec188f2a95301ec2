package pgsource_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/pgsource"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

const outbox = `CREATE TABLE outbox (id int, v text); INSERT INTO outbox VALUES (1, 'a');`

func (db database) streamHost(h *source.Host) {
	h.App = db.schema
	h.Name = "outbox"
}

// readInserts reads the table outbox from a position until it has caught up. It returns the rows as text, and the new position.
func readInserts[Row any](t *testing.T, db database, from []byte, opts ...pgsource.Option) (string, []byte) {
	t.Helper()
	run := sourcetest.Start(t, pgsource.Inserts[Row](db.URL, "outbox", opts...), from, db.streamHost)
	run.Await(func(s sourcetest.State[string, Row]) bool { return s.CaughtUp })
	must(t, run.Stop())
	var rows []Row
	for _, r := range run.State().Records {
		rows = append(rows, r.Value)
	}
	return fmt.Sprint(rows), run.State().Position
}

func TestInserts(t *testing.T) {
	t.Parallel()
	const partitionedOutbox = `CREATE TABLE outbox (id int, v text) PARTITION BY RANGE (id);
		CREATE TABLE old PARTITION OF outbox FOR VALUES FROM (0) TO (10); INSERT INTO outbox VALUES (1, 'a')`
	for _, c := range []struct{ name, tables, first, statements, then string }{
		{"cleanup is no event", outbox, "[{a}]",
			`INSERT INTO outbox VALUES (2, 'b'); DELETE FROM outbox | INSERT INTO outbox VALUES (3, 'c') | UPDATE outbox SET v = 'x' | TRUNCATE outbox`, "[{b} {c}]"},
		{"existing rows are sorted", `CREATE TABLE outbox (v text, id int, PRIMARY KEY (id, v)); INSERT INTO outbox VALUES ('a', 2), ('b', 1)`, "[{b} {a}]",
			`SELECT`, "[]"},
		{"dropped partitions", partitionedOutbox, "[{a}]",
			`CREATE TABLE new PARTITION OF outbox DEFAULT | INSERT INTO outbox VALUES (2, 'b'), (20, 'c') | DROP TABLE old, new`, "[{b} {c}]"},
		{"new type", outbox, "[{a}]",
			`INSERT INTO outbox VALUES (2, 'b') | ALTER TABLE outbox ALTER v TYPE char(2) | INSERT INTO outbox VALUES (3, 'cc')`, "[{b} {cc}]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t)
			db.Query(t, c.tables)
			first, position := readInserts[item](t, db, nil)
			for statement := range strings.SplitSeq(c.statements, " | ") {
				db.Query(t, statement)
			}
			if then, _ := readInserts[item](t, db, position); first != c.first || then != c.then {
				t.Errorf("got %s and then %s, want %s and then %s", first, then, c.first, c.then)
			}
		})
	}
}

func TestInsertsFromBeforeAMigration(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	db.Query(t, outbox)
	first, position := readInserts[item](t, db, nil, pgsource.OnlyNewRows())
	db.Query(t, `INSERT INTO outbox VALUES (2, 'b')`)
	db.Query(t, `ALTER TABLE outbox RENAME v TO w; ALTER TABLE outbox ADD more int; INSERT INTO outbox VALUES (3, 'c', 7)`)
	type migrated struct {
		W    string
		More int
	}
	if then, _ := readInserts[migrated](t, db, position); first != "[]" || then != "[{b 0} {c 7}]" {
		t.Errorf("got %s and then %s", first, then)
	}
}

func TestInsertsStopAtAGap(t *testing.T) {
	t.Parallel()
	for name, statement := range map[string]string{
		"lost slot":      `SELECT pg_drop_replication_slot('SLOT')`,
		"unpublished":    `ALTER PUBLICATION SLOT_inserts DROP TABLE outbox; ALTER PUBLICATION SLOT_inserts ADD TABLE outbox`,
		"replaced table": `DROP TABLE outbox; ` + outbox,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t)
			db.Query(t, outbox)
			_, position := readInserts[item](t, db, nil)
			db.await(t, "SELECT bool_or(active) IS NOT TRUE"+db.slot())
			db.Query(t, strings.ReplaceAll(statement, "SLOT", strings.Trim(db.Query(t, "SELECT slot_name"+db.slot()), "[]")))
			for range 2 {
				if err := sourcetest.Start(t, pgsource.Inserts[item](db.URL, "outbox"), position, db.streamHost).Wait(); !errors.Is(err, source.ErrCannotResume) {
					t.Fatal("got the error ", err)
				}
			}
			if rows, _ := readInserts[item](t, db, nil); rows != "[{a}]" {
				t.Error("after starting over, got ", rows)
			}
		})
	}
}

func TestInsertsConform(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	db := newDatabase(t)
	// Conform gives every app the same ID, so this one needs a database of its own for its slot to have another name.
	db.Query(t, `CREATE DATABASE `+db.schema)
	db.URL += " dbname=" + db.schema + " search_path=public"
	db.Query(t, outbox+`INSERT INTO outbox VALUES (2, 'b')`)
	sourcetest.Conform(t, func(t *testing.T) sourcetest.Case[string, item] {
		return sourcetest.Case[string, item]{
			New:  func() source.Source[string, item] { return pgsource.Inserts[item](db.URL, "outbox") },
			Want: []source.Record[string, item]{{Value: item{"a"}}, {Value: item{"b"}}},
		}
	})
}

func TestPartitionedInsertsDoNotHideChangesFromATable(t *testing.T) {
	t.Parallel()
	r := newRig(t, newDatabase(t), partitioned)
	r.catchUp()
	readInserts := func() *sourcetest.Run[string, item] {
		return sourcetest.Start(t, pgsource.Inserts[item](r.db.URL, "items"), nil, r.db.streamHost)
	}
	refusal := readInserts().Wait()
	expectError(t, refusal, "in two ways")
	r.db.Query(t, fixes(refusal))
	run := readInserts()
	run.Await(func(s sourcetest.State[string, item]) bool { return s.CaughtUp })
	must(t, run.Stop())
	r.start()
	expectError(t, r.run.Wait(), "in two ways")
}
