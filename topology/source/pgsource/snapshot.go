package pgsource

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// snapshot replaces the copy of the table. It creates a new slot, and reads the rows as they were at the point where the slot's
// changes begin. That view ends with the connection, so an interrupted snapshot has to start over.
func (r *reader) snapshot(ctx context.Context) error {
	// The layout is read before the rows. If the table is altered in between, follow will notice.
	t, err := r.prepare(ctx)
	if err != nil {
		return err
	}
	// Commit before dropping the slot. After a crash, the missing slot then won't look like a loss. The commit also fails if
	// another process has taken over the source.
	r.position = position{Snapshots: r.position.Snapshots + 1, Layout: t.layout()}
	if err := r.checkpoint(); err != nil {
		return err
	}
	if err := r.out.Commit(); err != nil {
		return err
	}
	r.out.Report("snapshots", float64(r.position.Snapshots))
	if err := r.dropSlot(ctx); err != nil {
		return err
	}
	began := time.Now()
	var start pglogrepl.LSN
	err = pgx.BeginTxFunc(ctx, r.pool, consistentRead, func(tx pgx.Tx) (err error) {
		start, err = r.createSlot(ctx, tx)
		if err != nil {
			return err
		}
		return r.copyRows(ctx, tx, t)
	})
	if err != nil {
		return fmt.Errorf("snapshot of table %s: %w", t.name, err)
	}
	r.position.LSN = start
	if err := r.checkpoint(); err != nil {
		return err
	}
	if err := r.out.CaughtUp(began); err != nil { // end the snapshot, so that a later TRUNCATE isn't backdated to its start
		return err
	}
	return r.out.Commit() // follow starts from a committed position
}

// createSlot creates the slot, and makes tx see the database as it was at the slot's starting point, which it returns.
func (r *reader) createSlot(ctx context.Context, tx pgx.Tx) (pglogrepl.LSN, error) {
	conn, err := r.connectForReplication(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	server, err := pglogrepl.IdentifySystem(ctx, conn)
	if err != nil {
		return 0, err
	}
	r.position.System = digest(server.SystemID)
	r.position.Timeline = server.Timeline
	r.out.Host().Logger.Warn("creating a replication slot, once the database's open transactions have ended: "+
		"drop the slot when you retire this source, or it will fill the server's disk",
		"drop_with", fmt.Sprintf("SELECT pg_drop_replication_slot('%s'); DROP PUBLICATION %[1]s;", r.slot))
	options := pglogrepl.CreateReplicationSlotOptions{Mode: pglogrepl.LogicalReplication, SnapshotAction: "EXPORT_SNAPSHOT"}
	slot, err := pglogrepl.CreateReplicationSlot(ctx, conn, r.slot, "pgoutput", options)
	if err != nil {
		return 0, err
	}
	if _, err := tx.Exec(ctx, "SET TRANSACTION SNAPSHOT '"+slot.SnapshotName+"'"); err != nil {
		return 0, err
	}
	return pglogrepl.ParseLSN(slot.ConsistentPoint)
}

func (r *reader) copyRows(ctx context.Context, tx pgx.Tx, t *table) error {
	row := change{snapshot: true}
	if err := tx.QueryRow(ctx, `SELECT now()`).Scan(&row.time); err != nil {
		return err
	}
	if r.position.Snapshots > 1 {
		if err := r.out.Clear(time.Time{}); err != nil {
			return err
		}
		if err := r.checkpoint(); err != nil { // keeps the count of snapshots if this one is interrupted
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	rows := tx.Conn().PgConn().ExecParams(ctx, t.selectRows(), nil, nil, nil, nil)
	defer rows.Close()
	defer cancel() // otherwise Close would read the rest of the table after an error
	for n := 1; rows.NextRow(); n++ {
		row.texts = rows.Values()
		if err := r.out.emit(t, row); err != nil {
			return err
		}
		if n%checkpointRows == 0 {
			if err := r.checkpoint(); err != nil {
				return err
			}
		}
	}
	_, err := rows.Close()
	return err
}

func (t *table) selectRows() string {
	names := t.columnNames()
	for i, name := range names {
		names[i] = pgx.Identifier{name}.Sanitize()
	}
	return "SELECT " + strings.Join(names, ", ") + " FROM " + t.name
}

// badRow is the error for a row that stopped a snapshot. The source doesn't retry until the row changes, because
// every attempt would read all the preceding rows again.
type badRow struct {
	error
	query      string // selects the row by its key
	key, texts [][]byte
}

func newBadRow(t *table, c change, err error) *badRow {
	b := &badRow{error: fmt.Errorf("%w; the snapshot will start again when the row changes or the process restarts", err)}
	var conditions []string
	for i, f := range t.fields {
		b.texts = append(b.texts, bytes.Clone(c.texts[i]))
		if f.inKey {
			b.key = append(b.key, b.texts[i])
			conditions = append(conditions, fmt.Sprintf("%s = $%d", pgx.Identifier{f.column.Name}.Sanitize(), len(b.key)))
		}
	}
	b.query = t.selectRows() + " WHERE " + strings.Join(conditions, " AND ")
	return b
}

func (b *badRow) Unwrap() error { return b.error }

// unchanged reports whether the row still has the same values. If the query fails, the table may have been altered, so another
// snapshot is worth a try.
func (b *badRow) unchanged(ctx context.Context, pool *pgxpool.Pool) bool {
	same := false
	err := pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
		rows := conn.Conn().PgConn().ExecParams(ctx, b.query, b.key, nil, nil, nil)
		same = rows.NextRow() && reflect.DeepEqual(rows.Values(), b.texts)
		_, err := rows.Close()
		return err
	})
	return err == nil && same
}
