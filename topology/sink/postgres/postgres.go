// Package postgres stores the records of a sink in a table of PostgreSQL, exactly once.
//
// A function turns each record into a struct, whose exported fields are the columns. The field OrderID is the column
// order_id. The tag `db:"name"` sets another name, `db:"-"` leaves the field out, and `db:"name,key"` or `db:",key"` makes
// it part of the primary key. The options alias and default of package debezium have no effect here.
//
// A column gets what INSERT would store for the text of the value in quotes, or the row is rejected. So 12.75 becomes 12.8 in a
// numeric(3,1), and is rejected by a bigint. The texts are:
//
//   - A string is passed as it is, so it can hold a value of any type. In a json or jsonb column it must be JSON.
//   - Numbers fit columns for numbers and text, and a bool fits boolean and text. A *big.Rat is a decimal, so 1/3 is rejected.
//   - A time.Time fits columns for dates and times. Those without a time zone get the time in the location of the value.
//   - A time.Duration fits interval, or a column for numbers, which gets nanoseconds.
//   - Bytes fit bytea and uuid, and slices fit arrays.
//   - Any value but a string or a []byte is encoded with encoding/json for a json or jsonb column.
//   - Other types need one of the methods Value (see [database/sql/driver.Valuer]), MarshalText and String.
//   - A nil pointer, slice or map is NULL.
//
// The positions are in the table leat_positions, which the target creates in the schema of your table if it is missing.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/leatlog/leat/topology/sink"
)

// Option is an option of [Insert] and [Upsert]: [CreateTable] or [NoDeletes].
type Option struct{ create, noDeletes bool }

// NoDeletes makes [Upsert] reject null values instead of deleting rows. The key columns may then depend on the value. If records
// with different keys have the same row, it is undefined which of them is stored last.
func NoDeletes() Option { return Option{noDeletes: true} }

// CreateTable creates the table from the type of the rows if it does not exist. It never changes a table. Columns have the types
// boolean, bigint, double precision, numeric, text, bytea, timestamptz and interval, or jsonb for other structs, maps and slices.
func CreateTable() Option { return Option{create: true} }

// Insert returns a target that adds a row for each record, with COPY. The table needs no unique key. The target rejects
// records with a null value. It gets provisional results only if a bool field of the row is tagged `db:",provisional"`, which it then sets.
//
// url is a connection string such as "postgres://user:password@host/database", see [pgxpool.ParseConfig]. table is
// "name" or "schema.name". The target connects when the app runs. It can call row concurrently, and more than once for a record.
func Insert[K, V, R any](url, table string, row func(K, V) R, options ...Option) sink.Target[K, V] {
	return newTarget(url, table, row, false, options)
}

// Upsert returns a target that inserts or replaces the row with the same key columns. The arguments are those of [Insert].
//
// A null value deletes the row. The function then gets a made-up value, and only the key columns of its result count. So these
// must depend only on the key of the record, unless you pass [NoDeletes]. Upsert checks this by calling row with made-up
// arguments, and Topology.Build reports the mistake. If only a real record shows it, the sink waits and reports it then.
func Upsert[K, V, R any](url, table string, row func(K, V) R, options ...Option) sink.Target[K, V] {
	return newTarget(url, table, row, true, options)
}

type target[K, V, R any] struct {
	table          table
	rows           rows[K, V, R]
	upsert, create bool
	config         *pgxpool.Config
	mistake        error

	mu      sync.Mutex
	pool    *pgxpool.Pool // nil before the first use
	created bool          // the tables exist, as far as the target knows
}

func newTarget[K, V, R any](url, name string, row func(K, V) R, upsert bool, options []Option) *target[K, V, R] {
	t := &target[K, V, R]{rows: rows[K, V, R]{f: row, deletes: upsert}, upsert: upsert}
	for _, o := range options {
		t.create = t.create || o.create
		t.rows.deletes = t.rows.deletes && !o.noDeletes
	}
	t.table, t.mistake = newTable(name, reflect.TypeFor[R](), t.create)
	switch {
	case t.mistake != nil:
	case row == nil:
		t.mistake = errors.New("the function for the rows is nil")
	case upsert && len(t.table.keys) == 0:
		t.mistake = fmt.Errorf("%v has no key for Upsert: tag its key fields with `db:\",key\"`", reflect.TypeFor[R]())
	default:
		t.rows.keys = t.table.keys
		t.rows.provisional = t.table.provisional
		t.config, t.mistake = parseConfig(url)
		t.mistake = errors.Join(t.mistake, t.rows.check())
	}
	return t
}

func parseConfig(url string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	c := config.ConnConfig
	// The other modes prepare a statement in one round trip and run it in the next. PgBouncer can change the connection
	// in between.
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	c.RuntimeParams["client_encoding"] = "UTF8" // the default is the encoding of the database
	if c.ValidateConnect == nil {
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite // finds the primary among several hosts
	}
	return config, nil
}

func (t *target[K, V, R]) Validate() error { return t.mistake }

// Destination names the table. It leaves out the server, whose address changes in a failover, and the default schema.
func (t *target[K, V, R]) Destination() string {
	return "table " + strings.TrimPrefix(t.table.name.Sanitize(), `"public".`)
}

func (t *target[K, V, R]) Upserts() bool { return t.upsert }

func (t *target[K, V, R]) FinalOnly() bool { return !t.upsert && t.table.provisional == nil }

// connect returns the pool, and creates the tables that are missing.
func (t *target[K, V, R]) connect(ctx context.Context) (_ *pgxpool.Pool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.created || t.mistake != nil {
		return t.pool, t.mistake
	}
	if t.pool == nil {
		t.pool, err = pgxpool.NewWithConfig(ctx, t.config.Copy())
		if err != nil {
			return nil, err
		}
	}
	err = create(ctx, t.pool, t.table.positions, positionColumns)
	if err == nil && t.create {
		err = create(ctx, t.pool, t.table.name.Sanitize(), t.table.definition())
	}
	t.created = err == nil
	return t.pool, err
}

// inTransaction calls f in a transaction. After an outage, the next call starts afresh, because the same attempt would often fail
// again: the connections can lead to a former primary, and the tables can be gone.
func (t *target[K, V, R]) inTransaction(ctx context.Context, f func(pgx.Tx) error) error {
	pool, err := t.connect(ctx)
	if err == nil {
		// No record is at fault if creating a table violates a constraint of the catalog.
		if err = pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, f); isInvalidRow(err) {
			return fmt.Errorf("%w: %w", sink.ErrRejected, err)
		}
	}
	if err != nil && pool != nil && !errors.Is(err, sink.ErrRejected) && !errors.Is(err, sink.ErrFenced) {
		pool.Reset()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.created = false
	}
	return err
}

// Close closes the connections. The next app that runs the plan opens new ones.
func (t *target[K, V, R]) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pool != nil {
		t.pool.Close()
		t.pool = nil
		t.created = false
	}
	return nil
}

func (t *target[K, V, R]) Position(ctx context.Context, p sink.Partition) (position int64, err error) {
	err = t.inTransaction(ctx, func(tx pgx.Tx) error {
		position, err = t.table.position(ctx, tx, p)
		return err
	})
	return position, err
}

// TopicIDs implements [sink.Lister]. It leaves out those that have written to another table, as the same app on another cluster may.
func (t *target[K, V, R]) TopicIDs(ctx context.Context, p sink.Partition) (ids []string, err error) {
	err = t.inTransaction(ctx, func(tx pgx.Tx) error {
		rows, _ := tx.Query(ctx, `SELECT topic_id FROM `+t.table.positions+` WHERE (topic, partition, last_table) = ($1, $2, $3)`,
			p.Topic, p.Number, t.table.name[len(t.table.name)-1]) // CollectRows returns the error
		ids, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return err
	})
	return ids, err
}

func (t *target[K, V, R]) Write(ctx context.Context, b sink.Batch[K, V]) error {
	return t.inTransaction(ctx, func(tx pgx.Tx) error {
		if err := t.table.advance(ctx, tx, b.Partition, b.From, b.To); err != nil {
			return err
		}
		return t.store(ctx, tx, b.Records)
	})
}
