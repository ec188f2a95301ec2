package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// eventTable is an [eventStore] in PostgreSQL. A row for each account has its version and its state, so a command never reads
// old events.
type eventTable struct {
	pool *pgxpool.Pool
	// locks selects row locks instead of optimistic retries.
	locks bool
}

const eventSchema = `
CREATE TABLE accounts (key text PRIMARY KEY, version bigint NOT NULL, state jsonb NOT NULL) WITH (fillfactor = 70);
CREATE TABLE events (
	key text, version bigint, type text NOT NULL, time timestamptz NOT NULL, command text NOT NULL, data jsonb NOT NULL,
	PRIMARY KEY (key, version), UNIQUE (key, command))`

// loadAccount reads an account. It also returns the version that the command produced earlier, or 0 for a new command.
const loadAccount = `
SELECT version, state, coalesce((SELECT version FROM events WHERE key = $1 AND command = $2), 0) FROM accounts WHERE key = $1`

// appendEvent appends an event only if the account is at version $2 - 1.
const appendEvent = `
WITH moved AS (
	INSERT INTO accounts VALUES ($1, $2, $3)
	ON CONFLICT (key) DO UPDATE SET version = $2, state = $3 WHERE accounts.version = $2 - 1
	RETURNING key, version)
INSERT INTO events SELECT key, version, 'deposited', now(), $4, $5 FROM moved`

var errConflict = errors.New("the account has another version")

// deposit keeps its connection for all tries, so that only as many callers compete for an account as the pool has connections.
func (s eventTable) deposit(ctx context.Context, key, id string, c deposit) (version int64, err error) {
	conn, err := s.pool.Acquire(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Release()
	for err = errConflict; errors.Is(err, errConflict); {
		if !s.locks {
			version, err = tryDeposit(ctx, conn.Conn(), loadAccount, key, id, c)
			continue
		}
		err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) (err error) {
			version, err = tryDeposit(ctx, tx.Conn(), loadAccount+" FOR UPDATE", key, id, c)
			return err
		})
	}
	return version, err
}

// tryDeposit needs two round trips, with statements that pgx has prepared.
func tryDeposit(ctx context.Context, conn *pgx.Conn, load, key, id string, c deposit) (int64, error) {
	var a account
	var version, first int64
	if err := conn.QueryRow(ctx, load, key, id).Scan(&version, &a, &first); first > 0 || (err != nil && !errors.Is(err, pgx.ErrNoRows)) {
		return first, err
	}
	e, err := a.decide(c)
	if err != nil {
		return 0, err
	}
	done, err := conn.Exec(ctx, appendEvent, key, version+1, a.evolve(e), id, e)
	if err == nil && done.RowsAffected() == 0 {
		err = errConflict
	}
	return version + 1, err
}

func (s eventTable) balance(ctx context.Context, key string) (int64, error) {
	var a account
	err := s.pool.QueryRow(ctx, "SELECT state FROM accounts WHERE key = $1", key).Scan(&a)
	return a.Balance, err
}

func (s eventTable) events(ctx context.Context, each func(storedDeposit)) error {
	rows, _ := s.pool.Query(ctx, "SELECT key, command, version, (data->>'Amount')::bigint FROM events ORDER BY key, version")
	var e storedDeposit
	_, err := pgx.ForEachRow(rows, []any{&e.key, &e.id, &e.version, &e.amount}, func() error { each(e); return nil })
	return err
}

// postgresProgram returns the path of a program of the server, which Debian does not put on the PATH.
func postgresProgram(name string) string {
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(found) > 0 {
		return found[len(found)-1]
	}
	return name
}

// startEventTable starts PostgreSQL with fsync and synchronous commits, which are its defaults. The returned process
// is nil, because PostgreSQL isn't profiled.
func (t *trial) startEventTable(ctx context.Context) (eventStore, *process, error) {
	server, err := t.startPostgres(ctx, initdb)
	if err != nil {
		return nil, nil, err
	}
	table, err := t.createEventTable(ctx, server.address, server.process, t.connections(nil))
	return table, nil, err
}

// postgresServer is a running PostgreSQL server.
type postgresServer struct {
	*process
	address string
}

// initdb is the command that creates an empty database.
var initdb = []string{"initdb", "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync"}

// startPostgres fills a new data directory with the command create, and starts a server on it.
func (t *trial) startPostgres(ctx context.Context, create []string) (server postgresServer, err error) {
	addresses, err := freeAddresses(1)
	if err != nil {
		return server, err
	}
	server.address = addresses[0]
	host, port, err := net.SplitHostPort(server.address)
	if err != nil {
		return server, err
	}
	dir, err := os.MkdirTemp(t.parent, "leat-postgres-") // must be accessible to the postgres user
	if err != nil {
		return server, err
	}
	t.scope.onReset(func() {
		if server.process != nil {
			_ = server.cmd.Process.Signal(syscall.SIGQUIT) // unlike a kill, this ends its children and frees its shared memory
			<-server.ended
		}
		_ = os.RemoveAll(dir)
	})
	attributes, err := unprivileged(dir)
	if err != nil {
		return server, err
	}
	command := func(ctx context.Context, words ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, postgresProgram(words[0]), slices.Concat(words[1:], []string{"-D", dir})...)
		cmd.Dir = dir
		cmd.SysProcAttr = attributes
		return cmd
	}
	if out, err := command(ctx, create...).CombinedOutput(); err != nil {
		return server, fmt.Errorf("%s: %w: %s", create[0], err, out)
	}
	t.syncDisks()
	untilReset := context.WithoutCancel(ctx)
	server.process, err = t.scope.startCommand(command(untilReset, "postgres", "-h", host, "-p", port, "-k", "", "--shared_buffers=1GB", "--max_wal_size=4GB"))
	return server, err
}

func postgresURL(address string) string {
	return "postgres://postgres@" + address + "/postgres?sslmode=disable"
}

// createEventTable waits until the server can be reached at address, and creates the tables.
func (t *trial) createEventTable(ctx context.Context, address string, server *process, connections int) (eventTable, error) {
	pool, err := pgxpool.New(ctx, fmt.Sprint(postgresURL(address), "&pool_max_conns=", connections))
	if err != nil {
		return eventTable{}, err
	}
	t.scope.onReset(pool.Close)
	if err = retry(ctx, func() error { return pool.Ping(ctx) }, server); err == nil {
		_, err = pool.Exec(ctx, eventSchema)
	}
	return eventTable{pool, t.system == lockingPostgres}, err
}

// connections returns the pool size. With many keys, 32 and 64 connections were equally fast on two cores, and 16
// were slower. With one key, extra connections only add contention, so serialPostgres uses just one.
//
// Across a network, a connection mostly waits, and 32 would leave the cores idle. The server accepts 100 by default.
func (t *trial) connections(n *network) int {
	switch {
	case t.system == serialPostgres:
		return 1
	case n != nil:
		return 96
	}
	return 32
}
