package pgsource

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/topology/source"
)

// Each source has its own topic and position, and fails and recovers by itself. The sources of one database share only the
// way in which they receive its changes:
//
//   - The [lead] reads the app's permanent slot, and passes the changes to each source that has caught up with it.
//   - A source that is behind the lead, as it is after a load or a failure, first catches up from a temporary copy of the slot.
//     So it doesn't delay the others.
//   - The slot is only confirmed up to the oldest position that a source still needs. See [claim].

// maxLoads is how many tables of a database are loaded at once.
const maxLoads = 2

// database is what the sources with one URL share within a process.
type database struct {
	config *pgxpool.Config
	names  names
	log    *slog.Logger
	// setup serializes changes to the publications, and loads enforces maxLoads.
	setup, loads *semaphore.Weighted
	// The sources use at most one temporary slot for snapshots, and one for catching up. Creating the first can take hours if
	// a transaction is open, which must not keep a source from recovering.
	snapshotSlot, catchUpSlot *semaphore.Weighted

	// isRestored is set once a source has found that the server was restored. The others may not be able to tell by then.
	isRestored atomic.Bool

	mu      sync.Mutex
	members []*member
	session *session // nil while no source is reading
	losses  slotLosses
	// contestedSince is when the lead found that another program keeps the permanent slot from it, or zero.
	contestedSince time.Time
}

// member is one source of a database.
type member struct {
	*declaration
	db   *database
	name string

	claim   atomic.Int32 // holds a claim
	hasRead atomic.Bool  // the source runs in this process
	// fingerprint is the table's latest hash from selectFingerprints.
	fingerprint atomic.Int64

	warningsMu                 sync.Mutex
	reloadWarning, slotWarning error
}

// claim says which part of the WAL the slot must keep for a member.
//
// A member claims all until its follower has verified its position, and again during each load. A claim outlasts a failed Read. It
// returns to claimsAll when this process stops running the source, because another process may then change the position.
type claim int32

const (
	// claimsAll keeps the slot where it is. The member's position is unknown or not yet verified, or the member is loading.
	claimsAll claim = iota
	// claimsUncommitted keeps the WAL after the member's committed position.
	claimsUncommitted
	// claimsNothing is for a member that has no position from which it could continue.
	claimsNothing
)

func (m *member) setClaim(c claim) { m.claim.Store(int32(c)) }

// databaseKey is a URL, as a key for source.Host.Share.
type databaseKey string

// memberIn returns the source's member in an app. The first call adds the member to its database.
func (d *declaration) memberIn(host source.Host) *member {
	db := host.Share(databaseKey(d.config.ConnString()), &database{
		config: d.config, names: namesFor(cmp.Or(d.config.ConnConfig.Database, d.config.ConnConfig.User), host.App), log: host.Logger,
		setup: semaphore.NewWeighted(1), loads: semaphore.NewWeighted(maxLoads),
		snapshotSlot: semaphore.NewWeighted(1), catchUpSlot: semaphore.NewWeighted(1),
	}).(*database)
	db.mu.Lock()
	defer db.mu.Unlock()
	if i := slices.IndexFunc(db.members, func(m *member) bool { return m.declaration == d && m.name == host.Name }); i >= 0 {
		return db.members[i]
	}
	m := &member{declaration: d, db: db, name: host.Name}
	db.members = append(db.members, m)
	return m
}

func (db *database) allMembers() []*member {
	db.mu.Lock()
	defer db.mu.Unlock()
	return slices.Clip(db.members)
}

func (db *database) allowsSynchronous() bool {
	return slices.ContainsFunc(db.allMembers(), func(m *member) bool { return m.allowsSynchronous })
}

// runsAllMembers reports whether all of the database's sources run in this process. While a deploy loads a new table, the
// others still run in the previous version.
func (db *database) runsAllMembers() bool {
	return !slices.ContainsFunc(db.allMembers(), func(m *member) bool { return !m.hasRead.Load() })
}

// oldestNeeded returns the LSN before which no member needs the WAL, or zero if the slot must stay where it is.
func oldestNeeded(members []*member) pglogrepl.LSN {
	var needed []pglogrepl.LSN
	for _, m := range members {
		switch claim(m.claim.Load()) {
		case claimsAll:
			return 0
		case claimsUncommitted:
			needed = append(needed, pglogrepl.LSN(m.committed.Load()))
		}
	}
	if len(needed) == 0 {
		return 0
	}
	return slices.Min(needed)
}

// warnOfReload reports why a table is being reloaded, or what its load is waiting for. nil ends the warning.
func (m *member) warnOfReload(host source.Host, err error) {
	m.warningsMu.Lock()
	defer m.warningsMu.Unlock()
	m.reloadWarning = err
	host.Warn(errors.Join(m.reloadWarning, m.slotWarning))
}

// warnOfSlots reports trouble with the database's slots. nil ends the warning.
func (m *member) warnOfSlots(host source.Host, err error) {
	m.warningsMu.Lock()
	defer m.warningsMu.Unlock()
	m.slotWarning = err
	host.Warn(errors.Join(m.reloadWarning, m.slotWarning))
}

// names has the names of an app's objects in a database.
type names struct {
	database, app string
	// slot is the permanent slot. The names of the publications and of the temporary slots begin with it.
	slot string
}

var notInSlotName = regexp.MustCompile(`[^a-z0-9]+`)

func forSlotName(text string) string {
	return notInSlotName.ReplaceAllString(strings.ToLower(text), "_")
}

// namesFor adds a hash, which keeps shortened names apart. It includes the database, because all databases of a server share one
// namespace for slots.
func namesFor(database, app string) names {
	return names{database: database, app: app, slot: fmt.Sprintf("leat_%.36s_%08x", forSlotName(app), uint32(digest(database, app)))}
}

func (n names) publication(forTables bool) string {
	if forTables {
		return n.slot + "_tables"
	}
	return n.slot + "_inserts"
}

func (n names) publications() []string { return []string{n.publication(true), n.publication(false)} }

func (n names) newTemporarySlot() string {
	return fmt.Sprintf("%s_tmp_%.8s", n.slot, strings.ToLower(rand.Text()))
}
