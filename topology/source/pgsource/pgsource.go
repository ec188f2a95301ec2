// Package pgsource keeps a Leat table in sync with a PostgreSQL table, using logical replication.
//
//	type Order struct {
//		CustomerID int64
//		Total      *big.Rat
//		PlacedAt   time.Time
//	}
//
//	orders := t.TableFromSource("orders", pgsource.Table[int64, Order](url, "orders"))
//
// See docs/guides/postgres.md for the server's settings, and for what happens when a table is altered.
//
// # Types
//
// Decoding never silently alters a value. If a field can't represent a value exactly, the row goes to the error
// policy, with an error that names the column.
//
//	any type                       string, with the text that PostgreSQL prints
//	boolean                        bool
//	numbers and money              *big.Rat, or any integer or float type that holds all digits of the value
//	date, timestamp, timestamptz   time.Time in UTC, for the years 1 to 9999
//	time, interval                 time.Duration; a day counts as 24 hours, and months are an error
//	bytea                          []byte
//	uuid                           [16]byte
//	json, jsonb                    json.RawMessage, or any type for encoding/json; a number in an "any" is a json.Number
//	arrays                         slices, nested once for each dimension
//	NULL                           a pointer, slice or map, or a type such as sql.NullString
//
// Other Go types need a Scan method (see [database/sql.Scanner]) or an UnmarshalText method. NaN and infinity need a
// string.
package pgsource

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/leatlog/leat/topology/source"
)

const (
	// pollInterval is how often the source reads the catalog and measures its slot.
	pollInterval = time.Second
	// answerTimeout is how long the server may take to accept a connection or answer a trivial query.
	answerTimeout = 30 * time.Second
	// checkpointRows is the number of rows between two checkpoints in a snapshot or a large transaction.
	checkpointRows = 1000
)

// Table returns a source for topology.Topology.TableFromSource. It takes a consistent snapshot of a table, and then follows
// the table's changes. A change's event time is its commit time.
//
// url is a connection string such as "postgres://user:password@host/database", and table is "name" or "schema.name".
//
// K is the type of the primary key, or a struct with its columns if it has several. Row is a struct with the columns that you
// need. As in the PostgreSQL sink, the field CustomerID is the column customer_id. The tag `db:"name"` sets another name,
// and `db:"-"` leaves the field out.
//
// The source creates a publication and a replication slot. The slot makes the server retain WAL until the source has read it,
// so drop the slot when you retire the source.
func Table[K, Row any](url, table string, opts ...Option) source.Source[K, Row] {
	s := new(tableSource[K, Row])
	for _, set := range opts {
		set(&s.options)
	}
	var badURL, badMapping error
	s.config, badURL = parseConfig(url)
	s.mapping, badMapping = newMapping(table, reflect.TypeFor[K](), reflect.TypeFor[Row]())
	s.mistake = errors.Join(badURL, badMapping)
	return s
}

// Option is an option of [Table].
type Option func(*options)

type options struct{ allowsSynchronous bool }

// AllowSynchronous lets the source run although the server's synchronous_standby_names could select it, as '*' does. By
// default, the source refuses that. If the server does select it, each commit in the database can take a second longer, and
// can be lost in a failover.
func AllowSynchronous() Option { return func(o *options) { o.allowsSynchronous = true } }

type tableSource[K, Row any] struct {
	options
	config  *pgxpool.Config
	mapping mapping
	mistake error
	// committed is the LSN of the last committed position. The server may discard the WAL before it.
	committed atomic.Uint64
	// badRow is the row that stopped the previous call to Read, or nil.
	badRow *badRow
}

// sessionSettings override the defaults of the server, the database and the role.
var sessionSettings = map[string]string{
	// These fix the text format of values.
	"client_encoding": "UTF8", "datestyle": "ISO", "timezone": "UTC", "intervalstyle": "postgres",
	"extra_float_digits": "3", "bytea_output": "hex",
	// Disable timeouts, because a snapshot can take hours. With row_security off, a query fails instead of silently
	// hiding rows.
	"statement_timeout": "0", "idle_in_transaction_session_timeout": "0", "row_security": "off",
	// A suspended process holds the slot for this long, while its successor waits.
	"wal_sender_timeout": "30s",
	// Compiling the recursive catalog queries would take far longer than running them.
	"jit": "off",
}

func parseConfig(url string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = 2 // one for the catalog and the snapshot, and one for watchSlot and sendProbes
	c := config.ConnConfig
	maps.DeleteFunc(c.RuntimeParams, func(name, _ string) bool { return sessionSettings[strings.ToLower(name)] != "" })
	maps.Copy(c.RuntimeParams, sessionSettings)
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = answerTimeout
	}
	if c.ValidateConnect == nil {
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary // finds the primary among several hosts
	}
	return config, nil
}

func (s *tableSource[K, Row]) Validate() error { return s.mistake }

// Reloads implements plan.ReloadingSource.
func (s *tableSource[K, Row]) Reloads() bool { return true }

func (s *tableSource[K, Row]) Confirm(_ context.Context, encoded []byte) error {
	p, err := decodePosition(encoded)
	if err != nil {
		return err
	}
	s.committed.Store(uint64(p.LSN))
	return nil
}

func (s *tableSource[K, Row]) Read(ctx context.Context, from []byte, out source.Output[K, Row]) error {
	if s.mistake != nil {
		return s.mistake
	}
	start, err := decodePosition(from)
	if err != nil {
		return err
	}
	pool, err := pgxpool.NewWithConfig(ctx, s.config.Copy())
	if err != nil {
		return err
	}
	defer pool.Close()
	var database string
	if err := pool.QueryRow(ctx, `SELECT current_database()`).Scan(&database); err != nil {
		return err
	}
	r := &reader{
		options: s.options, mapping: s.mapping, committed: &s.committed, pool: pool, out: &typedOutput[K, Row]{Output: out},
		slot: slotName(database, out.Host()), position: start,
	}
	if err := r.measureSlot(ctx); err != nil {
		return err
	}
	if s.badRow != nil && !start.hasSnapshot() && s.badRow.unchanged(ctx, pool) {
		return s.badRow
	}
	ctx, stop := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop(nil)
	watching.Go(func() { stop(r.watchSlot(ctx)) })
	err = r.run(ctx)
	s.badRow, _ = errors.AsType[*badRow](err)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

var notInSlotName = regexp.MustCompile(`[^a-z0-9]+`)

// slotName returns the name of a source's slot and publication. The hash keeps shortened names apart. It includes the database,
// because all databases of a server share one namespace for slots.
func slotName(database string, host source.Host) string {
	readable := notInSlotName.ReplaceAllString(strings.ToLower(host.App+"_"+host.Name), "_")
	return fmt.Sprintf("leat_%.48s_%08x", readable, uint32(digest(database, host.App, host.Name)))
}

// reader holds the state of one call to Read.
type reader struct {
	options
	mapping  mapping
	pool     *pgxpool.Pool
	out      output
	slot     string // also the name of the publication
	position position
	encoded  []byte // a buffer for the position
	lastXID  uint32 // the ID of the last transaction that the server has sent

	committed *atomic.Uint64 // see tableSource
}

// errStale means that rows may have changed in a way that logical replication doesn't report, so only a new snapshot can make
// the copy right again.
var errStale = errors.New("the table needs a new snapshot")

func (r *reader) run(ctx context.Context) error {
	if !r.position.hasSnapshot() {
		if err := r.snapshot(ctx); err != nil {
			return err
		}
	}
	for {
		err := r.follow(ctx)
		if !errors.Is(err, errStale) {
			return err
		}
		r.out.Host().Logger.Warn("reloading a PostgreSQL table", "table", r.mapping.table.Sanitize(), "reason", err.Error())
		if err := r.awaitVisible(ctx, r.lastXID); err != nil {
			return err
		}
		if err := r.snapshot(ctx); err != nil {
			return err
		}
	}
}

func (r *reader) checkpoint() (err error) {
	r.encoded, err = r.position.appendTo(r.encoded[:0])
	if err != nil {
		return err
	}
	return r.out.Checkpoint(r.encoded)
}

// connectForReplication opens a connection that speaks the replication protocol.
func (r *reader) connectForReplication(ctx context.Context) (*pgconn.PgConn, error) {
	config := r.pool.Config().ConnConfig.Config
	config.RuntimeParams["replication"] = "database"
	return pgconn.ConnectConfig(ctx, &config)
}

var consistentRead = pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}
