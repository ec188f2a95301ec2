package pgsource

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// retentionWarning is the amount of retained WAL at which the app reports a problem.
const retentionWarning = 1 << 30

// watchSlot measures the slot until ctx ends or the server stops answering. It has its own goroutine, because the slot grows
// fastest while the reader is blocked.
func (r *reader) watchSlot(ctx context.Context) error {
	for pause(ctx, pollInterval) {
		if err := r.measureSlot(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// pause waits for a duration. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// measureSlot reports how many bytes of WAL the slot retains. It returns an error if the source must not replicate.
func (r *reader) measureSlot(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	const query = `SELECT greatest(wal - restart_lsn, 0)::bigint, greatest(wal - confirmed_flush_lsn, 0)::bigint,
		current_setting('synchronous_standby_names'), current_setting('application_name')
		FROM pg_current_wal_flush_lsn() wal LEFT JOIN pg_replication_slots ON slot_name = $1`
	var retained, lag int64
	var standbys synchronousStandbys
	if err := r.pool.QueryRow(ctx, query, r.slot).Scan(&retained, &lag, &standbys.setting, &standbys.ownName); err != nil {
		return fmt.Errorf("measure replication slot %s: %w", r.slot, err)
	}
	r.out.Report("retained_wal_bytes", float64(retained))
	r.out.Report("unconfirmed_wal_bytes", float64(lag))
	var warning error
	if retained >= retentionWarning {
		warning = fmt.Errorf("replication slot %s retains more than %d GiB of WAL: check the server's free disk space, "+
			"and look for long transactions in pg_stat_activity", r.slot, retained>>30)
	}
	r.out.Host().Warn(warning)
	return r.refuseSynchronous(ctx, standbys)
}

// checkSlot verifies that the slot still has all changes after the position. It returns the LSN that the slot can start from.
func (r *reader) checkSlot(ctx context.Context) (confirmed pglogrepl.LSN, err error) {
	const query = `SELECT coalesce(confirmed_flush_lsn, '0/0')::text, coalesce(wal_status, 'lost') = 'lost'
		FROM pg_replication_slots WHERE slot_name = $1`
	var lost bool
	err = r.pool.QueryRow(ctx, query, r.slot).Scan(&confirmed, &lost)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return 0, cannotResume("replication slot %s no longer exists; it was dropped, or lost in a failover or restore", r.slot)
	case err != nil:
		return 0, err
	case lost:
		return 0, cannotResume("the server has removed WAL that replication slot %s needed; consider raising max_slot_wal_keep_size", r.slot)
	case confirmed > r.position.LSN:
		return 0, cannotResume("replication slot %s is at %s, ahead of the stored position %s; the slot was recreated, "+
			"another app has read from it, or this app was restored from a backup", r.slot, confirmed, r.position.LSN)
	}
	return confirmed, nil
}

// checkHistory verifies that the position is part of the server's history, and moves the position to the server's timeline.
func (r *reader) checkHistory(ctx context.Context, conn *pgconn.PgConn) error {
	server, err := pglogrepl.IdentifySystem(ctx, conn)
	if err != nil {
		return err
	}
	if digest(server.SystemID) != r.position.System {
		return cannotResume("the position belongs to another server; the URL has changed, or the database was upgraded or restored from a dump")
	}
	end := server.XLogPos
	if server.Timeline != r.position.Timeline {
		end, err = timelineEnd(ctx, conn, r.position.Timeline, server.Timeline)
		if err != nil {
			return err
		}
	}
	if end < r.position.LSN {
		return cannotResume("the source has read up to %s, but the server has lost the changes after %s in a failover or restore", r.position.LSN, end)
	}
	r.position.Timeline = server.Timeline
	return nil
}

// timelineEnd returns the LSN at which the server's history branched off from a previous timeline.
func timelineEnd(ctx context.Context, conn *pgconn.PgConn, previous, current int32) (pglogrepl.LSN, error) {
	if previous < current {
		history, err := pglogrepl.TimelineHistory(ctx, conn, current)
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(string(history.Content)) {
			if words := strings.Fields(line); len(words) >= 2 && words[0] == fmt.Sprint(previous) {
				return pglogrepl.ParseLSN(words[1])
			}
		}
	}
	return 0, cannotResume("after a failover or restore, the server's timeline %d doesn't continue timeline %d", current, previous)
}

// dropSlot drops the slot if it exists. The server needs a moment to release the slot after a connection closes.
func (r *reader) dropSlot(ctx context.Context) error {
	const objectInUse = "55006"
	for attempt := 1; ; attempt++ {
		result, err := r.pool.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1`, r.slot)
		if result.RowsAffected() > 0 {
			r.out.Host().Logger.Warn("dropped the previous replication slot to take a new snapshot", "slot", r.slot)
		}
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != objectInUse {
			return err
		}
		if attempt == 20 || !pause(ctx, 50*time.Millisecond) {
			return fmt.Errorf("%w: if an app with the same ID reads this database from another cluster, give this app another ID", err)
		}
	}
}
