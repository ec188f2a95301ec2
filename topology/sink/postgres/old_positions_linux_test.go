package postgres_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// oldTables has the statements with which the releases afc7905 and 5b39a483 stored a first batch.
const oldTables = `
	CREATE TABLE leat_positions (topic text, topic_id text, partition integer, next_offset bigint NOT NULL, PRIMARY KEY (topic, topic_id, partition));
	INSERT INTO leat_positions VALUES ('counts', 'first', 0, 1);
	CREATE TABLE counts (word text PRIMARY KEY, "order" bigint);
	INSERT INTO counts VALUES ('a', 1)`

func expectOldPositionToContinue(t *testing.T, db *server, target sink.Target[string, int]) {
	t.Helper()
	if err := write(t, target, 0, record{Key: "a", Value: 9}); !errors.Is(err, sink.ErrFenced) {
		t.Errorf("repeating the first batch returns %v", err)
	}
	must(t, write(t, target, 1, record{Key: "b", Value: 2}))
	db.Expect(t, "SELECT * FROM counts ORDER BY word", "[[a 1] [b 2]]")
	db.Expect(t, "SELECT next_offset, last_table FROM leat_positions", "[[2 counts]]")
}

func TestOldPositionsContinue(t *testing.T) {
	db := database(t)
	db.Query(t, oldTables)
	expectOldPositionToContinue(t, db, postgres.Upsert(db.URL, "counts", newCount))
}

func TestOldPositionsOfAnotherOwnerNeedOneStatement(t *testing.T) {
	db := database(t)
	db.Query(t, oldTables)
	db.Query(t, `DROP ROLE IF EXISTS guest; CREATE ROLE guest LOGIN; GRANT USAGE ON SCHEMA public TO guest;
		GRANT SELECT, INSERT, UPDATE ON leat_positions, counts TO guest`)
	target := postgres.Upsert(db.URL+" user=guest", "counts", newCount)
	err := write(t, target, 1, record{Key: "b", Value: 2})
	if err == nil || errors.Is(err, sink.ErrRejected) {
		t.Fatalf("got %v, want an error after which the app retries", err)
	}
	_, remedy, _ := strings.Cut(err.Error(), ", run ")
	db.Query(t, remedy)
	expectOldPositionToContinue(t, db, target)
}
