package pgsource

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
)

// yieldInterval is how often a snapshot checks whether it blocks another session.
const yieldInterval = 250 * time.Millisecond

// backend identifies one of the server's processes. The PID alone could belong to somebody else after a failover.
type backend struct {
	pid     int32
	started time.Time
}

// selectIsBlocking tells whether another backend waits for a lock that the backend $1 has on a table.
const selectIsBlocking = `SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND locktype = 'relation' AND $1 = ANY (pg_blocking_pids(pid)))`

var errYielded = errors.New("another session needs an exclusive lock on the table, so the snapshot has given way and will start again: " +
	"if this keeps happening, pause the migrations or jobs that alter or truncate the table")

// runYielding runs work, which uses tx, and aborts it if tx blocks another session.
//
// A snapshot holds a lock on its table, and reads only as fast as the cluster takes its rows. An ALTER TABLE would wait for that lock,
// and all of the application's queries would wait behind the ALTER TABLE. Canceling work wouldn't release the lock while work is waiting for
// the cluster, so the server has to end the transaction.
func (r *reader) runYielding(ctx context.Context, tx pgx.Tx, work func() error) error {
	var own backend
	const query = `SELECT pid, backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid()`
	if err := tx.QueryRow(ctx, query).Scan(&own.pid, &own.started); err != nil {
		return fmt.Errorf("identify the snapshot's session: %w", err)
	}
	var hasYielded atomic.Bool
	stop := background.Go(ctx, func(ctx context.Context) {
		for delay := yieldInterval; pause.For(ctx, delay); delay = watchInterval {
			err := r.db.endOnceBlocking(ctx, own, &hasYielded)
			if err == nil || ctx.Err() != nil {
				return
			}
			r.db.log.Warn("can't check whether a snapshot blocks other sessions; trying again", "error", err)
		}
	})
	defer stop()
	err := work()
	if hasYielded.Load() {
		return errYielded
	}
	return err
}

// endOnceBlocking waits until a backend blocks another one. It then sets isEnding, and terminates the backend.
func (db *database) endOnceBlocking(ctx context.Context, b backend, isEnding *atomic.Bool) error {
	conn, err := pgx.ConnectConfig(ctx, db.config.ConnConfig) // the pool's connections can all be waiting for locks
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for range pause.Every(ctx, yieldInterval) {
		var isBlocking bool
		if err := conn.QueryRow(ctx, selectIsBlocking, b.pid).Scan(&isBlocking); err != nil {
			return err
		}
		if isBlocking {
			isEnding.Store(true)
			_, err := conn.Exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = $1 AND backend_start = $2`, b.pid, b.started)
			return err
		}
	}
	return ctx.Err()
}
