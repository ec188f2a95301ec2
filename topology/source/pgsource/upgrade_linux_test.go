package pgsource_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// These are offsets in an encoded position, and the size of one from Leat 0.1.
const (
	systemAt     = 5
	timelineAt   = 13
	lsnAt        = 17
	lastAt       = 25
	version1Size = 113
)

func hash(parts ...string) uint64 { return xxhash.Sum64String(strings.Join(parts, "\x00") + "\x00") }

// createOwnSlot creates a source's slot and publication as Leat 0.1 did, and returns their name.
func (r *rig) createOwnSlot(source string) string {
	name := fmt.Sprintf("leat_%s_%s_%08x", r.db.schema, source, uint32(hash("postgres", r.db.schema, source)))
	r.db.Query(r.t, "CREATE PUBLICATION "+name+" FOR TABLE items")
	r.db.Query(r.t, "SELECT pg_create_logical_replication_slot('"+name+"', 'pgoutput')")
	return name
}

func TestUpgradeIsRefusedWhileASourceHasItsOwnSlot(t *testing.T) {
	t.Parallel()
	r := copied(t, ownServer(t, "--wal_level=logical")) // an unread slot would disturb other tests
	version1 := bytes.Clone(r.earlier.Position[:version1Size])
	version1[0] = 1
	halfMoved := bytes.Clone(r.earlier.Position)
	halfMoved[len(halfMoved)-2] = 1 // HasOwnSlot
	own := r.createOwnSlot("source")
	selectSlot := "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = '" + own + "'"
	before := r.db.Query(t, selectSlot)
	for _, position := range [][]byte{version1, halfMoved} {
		r.earlier.Position = position
		r.expectCannotResume("with Leat 0.2 first")
	}
	r.db.Expect(t, selectSlot, before)
}

func TestUpgradeLeavesTheSlotOfARemovedSource(t *testing.T) {
	t.Parallel()
	db := ownServer(t, "--wal_level=logical") // the test counts the server's slots
	r := copied(t, db)
	abandoned := r.createOwnSlot("removed")
	r.start()
	warning := r.run.Await(func(s state) bool { return s.Warning != nil }).Warning
	expectError(t, warning, abandoned+" retains")
	_, remedy, _ := strings.Cut(warning.Error(), " run ")
	db.Query(t, remedy)
	r.run.Await(func(s state) bool { return s.Warning == nil })
	db.Expect(t, `SELECT (SELECT count(*) FROM pg_replication_slots), count(*) FROM pg_publication`, "[[1 2]]")
}
