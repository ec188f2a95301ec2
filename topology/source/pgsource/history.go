package pgsource

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/leatlog/leat/topology/source"
)

// server identifies the history that a server's LSNs belong to.
type server struct {
	system   uint64
	timeline int32
	// branches has the LSN at which the history left each of its earlier timelines.
	branches map[int32]pglogrepl.LSN
}

func describeServer(ctx context.Context, conn *pgconn.PgConn, system pglogrepl.IdentifySystemResult) (server, error) {
	s := server{system: digest(system.SystemID), timeline: system.Timeline, branches: map[int32]pglogrepl.LSN{}}
	if s.timeline == 1 {
		return s, nil
	}
	history, err := pglogrepl.TimelineHistory(ctx, conn, s.timeline)
	if hasCode(err, undefinedFile) { // a server that was restored from a backup may lack the file
		return s, nil
	}
	if err != nil {
		return s, fmt.Errorf("read the history of timeline %d: %w", s.timeline, err)
	}
	for line := range strings.Lines(string(history.Content)) {
		words := strings.Fields(line)
		if len(words) < 2 || strings.HasPrefix(words[0], "#") {
			continue
		}
		timeline, badTimeline := strconv.ParseInt(words[0], 10, 32)
		end, badLSN := pglogrepl.ParseLSN(words[1])
		if err := errors.Join(badTimeline, badLSN); err != nil {
			return s, fmt.Errorf("read the history of timeline %d: %w", s.timeline, err)
		}
		s.branches[int32(timeline)] = end
	}
	return s, nil
}

// errRestored means that the server has lost or replaced WAL that a source has read, without beginning a new timeline.
var errRestored = errors.New("the server lacks transactions that were read from it, so the database was restored to an earlier state")

// checkHistory verifies that the position is part of the server's history, and moves the position to the server's timeline.
func (r *reader) checkHistory(ctx context.Context) error {
	if r.position.IsRestored {
		return r.db.lostHistory(errRestored)
	}
	if r.db.isRestored.Load() {
		return errRestored
	}
	if err := r.awaitServer(ctx); err != nil {
		return err
	}
	branch, isEarlier := r.server.branches[r.position.Timeline]
	switch {
	case r.server.system != r.position.System:
		return r.db.lostHistory(errors.New("the position belongs to another server; the URL has changed, or the database was upgraded or restored from a dump"))
	case isEarlier && branch < r.position.LSN:
		return r.db.lostHistory(fmt.Errorf("the server has lost the changes after %s in a failover or restore", branch))
	case !isEarlier && r.server.timeline != r.position.Timeline:
		return r.db.lostHistory(fmt.Errorf("after a failover or restore, the server's timeline %d doesn't continue timeline %d", r.server.timeline, r.position.Timeline))
	}
	var end pglogrepl.LSN
	if err := r.pool.QueryRow(ctx, `SELECT pg_current_wal_flush_lsn()::text`).Scan(&end); err != nil {
		return err
	}
	if end < r.position.LSN {
		return errRestored
	}
	r.position.Timeline = r.server.timeline
	return nil
}

// lostHistory returns the error that stops all of the database's sources. The server may be a restored backup or a clone, so
// only an operator can decide that its rows should replace ours.
func (db *database) lostHistory(reason error) error {
	loss := &source.SharedLoss{Reason: fmt.Sprintf("%v; check that the URL leads to the right database", reason)}
	for _, m := range db.allMembers() {
		loss.Sources = append(loss.Sources, m.name)
	}
	return loss
}
