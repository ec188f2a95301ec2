package pgsource_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/pgsource"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// settings include unusual formats, which the source must override.
var settings = []string{
	"--wal_level=logical", "--synchronous_commit=on", "--max_replication_slots=200", "--max_wal_senders=100", "--max_connections=300",
	"--logical_decoding_work_mem=64kB", "--datestyle=German", "--timezone=Asia/Kathmandu", "--intervalstyle=sql_standard",
	"--extra_float_digits=-3", "--bytea_output=escape",
}

var (
	shared   = pgtest.Server{Settings: settings} // because initdb is slow
	starting sync.Mutex
	schemas  atomic.Int64
)

func TestMain(m *testing.M) {
	if os.Getenv(appVariable) != "" {
		fmt.Println(runApp(os.Args[1], os.Args[2], os.Args[3]))
		os.Exit(1)
	}
	await.Together()
	m.Run()
	shared.Remove()
}

// database is a schema on a server. Its name is also the app's ID, so each test has its own slot.
type database struct {
	*pgtest.Server
	schema string
}

func newDatabase(t *testing.T) database {
	starting.Lock()
	defer starting.Unlock()
	if shared.URL == "" {
		shared.Create(t)
		shared.Start(t)
	}
	db := database{new(shared), fmt.Sprint("s", schemas.Add(1))}
	db.URL += " search_path=" + db.schema
	db.Query(t, "CREATE SCHEMA "+db.schema)
	return db
}

func ownServer(t *testing.T, settings ...string) database {
	slow.Test(t)
	s := &pgtest.Server{Settings: settings}
	t.Cleanup(s.Remove)
	s.Create(t)
	s.Start(t)
	return database{s, "public"}
}

func (db database) host(h *source.Host) {
	h.App = db.schema
	h.Table = true
}

// slot returns the part of a query that selects the app's slots.
func (db database) slot() string {
	return " FROM pg_replication_slots WHERE starts_with(slot_name, 'leat_" + db.schema + "_')"
}

func (db database) await(t *testing.T, query string) {
	t.Helper()
	await.True(t, query, func() bool { return db.Query(t, query) == "[[t]]" })
}

type (
	item   struct{ V string }
	record = source.Record[int, item]
	state  = sourcetest.State[int, item]
)

const items = `CREATE TABLE items (id int PRIMARY KEY, v text, other int); ALTER TABLE items REPLICA IDENTITY FULL;
	INSERT INTO items VALUES (1, 'a'), (2, 'b');`

// rig copies the table items, across restarts of the source.
type rig struct {
	t       *testing.T
	db      database
	run     *sourcetest.Run[int, item]
	earlier state // what previous runs have committed
}

func newRig(t *testing.T, db database, tables string) *rig {
	db.Query(t, tables)
	return &rig{t: t, db: db}
}

func (r *rig) start() { r.startWith(func(record) error { return nil }) }

func (r *rig) startWith(beforeEmit func(record) error) {
	r.run = sourcetest.Start[int, item](r.t, hooked{pgsource.Table[int, item](r.db.URL, "items"), beforeEmit}, r.earlier.Position, r.db.host)
}

// stop ends the run, and waits until the server has released the slot.
func (r *rig) stop() {
	_ = r.run.Stop() // tests that expect an error call Wait first
	s := r.run.State()
	r.earlier = state{Records: slices.Concat(r.earlier.Records, s.Records), Position: s.Position}
	r.db.await(r.t, "SELECT bool_or(active) IS NOT TRUE"+r.db.slot())
}

func (r *rig) rows(s state) string {
	values := map[int]string{}
	for _, record := range slices.Concat(r.earlier.Records, s.Records) {
		switch {
		case record.Key == cleared:
			clear(values)
		case record.Null:
			delete(values, record.Key)
		default:
			values[record.Key] = record.Value.V
		}
	}
	var rows [][]any
	for _, id := range slices.Sorted(maps.Keys(values)) {
		rows = append(rows, []any{id, values[id]})
	}
	return fmt.Sprint(rows)
}

// awaitCopy waits until the copy equals the table.
func (r *rig) awaitCopy() state {
	r.t.Helper()
	want := r.db.Query(r.t, "SELECT id, v FROM items ORDER BY id")
	return r.run.Await(func(s state) bool { return s.CaughtUp && r.rows(s) == want })
}

// expectCannotResume checks that the source refuses to continue, and that starting it over helps.
func (r *rig) expectCannotResume(reason string) {
	r.t.Helper()
	for range 2 { // the first attempt must not destroy the evidence
		r.start()
		err := r.run.Wait()
		if !errors.Is(err, source.ErrCannotResume) || len(r.run.State().Records) > 0 {
			r.t.Fatalf("got the error %v after the records %v", err, r.run.State().Records)
		}
		expectError(r.t, err, reason)
		r.stop()
	}
	r.earlier = state{}
	r.start()
	r.awaitCopy()
	r.stop()
}

// expectReload checks that the source loads the table again by itself, and warns of that meanwhile.
func (r *rig) expectReload(reason string) {
	r.t.Helper()
	warned := make(chan struct{})
	r.startWith(func(record) error {
		select {
		case <-warned:
		case <-r.t.Context().Done():
		}
		return nil
	})
	r.run.Await(func(s state) bool { return s.Warning != nil && strings.Contains(s.Warning.Error(), reason) })
	close(warned)
	r.awaitCopy()
	r.run.Await(func(s state) bool { return s.Warning == nil })
	r.stop()
}

// hooked calls a function before each record, and turns Clear into a record with the key cleared.
type hooked struct {
	source.Source[int, item]
	beforeEmit func(record) error
}

const cleared = -1

func (h hooked) Read(ctx context.Context, from []byte, out source.Output[int, item]) error {
	return h.Source.Read(ctx, from, hookedOutput{out, h.beforeEmit})
}

func (h hooked) Open(ctx context.Context, host source.Host) error {
	return h.Source.(source.Opener).Open(ctx, host)
}

func (h hooked) Watch(ctx context.Context, host source.Host) {
	h.Source.(source.Watcher).Watch(ctx, host)
}

func (h hooked) Confirm(ctx context.Context, position []byte) error {
	return h.Source.(source.Confirmer).Confirm(ctx, position)
}

type hookedOutput struct {
	source.Output[int, item]
	beforeEmit func(record) error
}

func (o hookedOutput) Clear(at time.Time) error { return o.Emit(record{Key: cleared, Time: at}) }

// Reject behaves like the default error policy.
func (o hookedOutput) Reject(_ string, _ []byte, cause error) error {
	return errors.Join(cause, source.ErrBadRecord)
}

func (o hookedOutput) Emit(r record) error {
	if err := o.beforeEmit(r); err != nil {
		return err
	}
	return o.Output.Emit(r)
}

// crashAt runs the source until it tries to emit a key.
func (r *rig) crashAt(key int) {
	r.startWith(func(r record) error {
		if r.Key == key {
			return errors.New("crashed")
		}
		return nil
	})
	expectError(r.t, r.run.Wait(), "crashed")
	r.stop()
}

func expectError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got the error %v, want one with %q", err, part)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
