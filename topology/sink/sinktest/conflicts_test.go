package sinktest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
)

var errTaken = errors.New("the value is taken")

// uniqueTable is a target in which no two rows may have the same value. It ignores a value's trailing spaces.
type uniqueTable struct {
	mu        sync.Mutex
	positions map[sink.Partition]int64
	rows      map[string]string
	// written lists the changes that were stored, as "key=value".
	written []string
	// fails makes the next call of Position fail, and isReadOnly all calls of Write.
	fails, isReadOnly bool
	// hidesPosition leaves the position to the consumer group.
	hidesPosition bool
}

func newUniqueTable() *uniqueTable {
	return &uniqueTable{positions: map[sink.Partition]int64{}, rows: map[string]string{}}
}

func (u *uniqueTable) Upserts() bool { return true }

func (u *uniqueTable) Position(_ context.Context, p sink.Partition) (int64, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.fails {
		u.fails = false
		return 0, errDown
	}
	if u.hidesPosition {
		return 0, sink.ErrNoPosition
	}
	return u.positions[p], nil
}

func (u *uniqueTable) Write(_ context.Context, b batch) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.isReadOnly {
		return errDown
	}
	if u.positions[b.Partition] != b.From {
		return sink.ErrFenced
	}
	rows, written := maps.Clone(u.rows), u.written
	for _, r := range b.Records {
		value := strings.TrimSpace(r.Value)
		if rows[r.Key] != value && slices.Contains(slices.Collect(maps.Values(rows)), value) {
			if err := b.Defer(r.Offset, errTaken); err != nil {
				return err
			}
			continue
		}
		rows[r.Key] = value
		written = append(written, r.Key+"="+value)
	}
	u.rows = rows
	u.written = written
	u.positions[b.Partition] = b.To
	return nil
}

// change edits the table behind the app's back.
func (u *uniqueTable) change(edit func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	edit()
}

// set sends changes of the form "key=value".
func (r *rig) set(changes ...string) {
	w, err := stream.NewWriter(r.config, input)
	r.must(err)
	defer w.Close()
	var records []*topology.Record[string, string]
	for _, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		records = append(records, &topology.Record[string, string]{Key: key, Value: value})
	}
	r.must(w.WriteRecords(r.Context(), records...))
}

func (r *rig) awaitRows(u *uniqueTable, want string) {
	r.Helper()
	await.True(r, "the table has "+want, func() (isEqual bool) {
		u.change(func() { isEqual = fmt.Sprint(u.rows) == "map["+want+"]" })
		return isEqual
	})
}

func (r *rig) awaitDelivery() {
	r.Helper()
	r.must(r.app.EndInput(r.Context()))
	await.True(r, "the sink is healthy", func() bool { return r.app.Health().Sinks[0].Failure == nil })
}

// withClock returns the offset of the app's clock.
func (r *rig) withClock() *atomic.Int64 {
	ahead := new(atomic.Int64)
	sealed.Edit(&r.config).Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	return ahead
}

func (r *rig) firstOffset() int64 {
	start, err := r.client.ListOffset(r.Context(), waiting, client.EarliestOffset)
	r.must(err)
	return start
}

// offsetOf returns the offset of a change in the sink's topic. Each commit's marker takes an offset too, so the result depends
// on when the app has committed.
func (r *rig) offsetOf(change string) int64 {
	r.Helper()
	var offsets []int64
	await.True(r, "the sink's topic has "+change, func() bool {
		r.must(r.client.ReadTopic(r.Context(), waiting.Topic, func(stored *record.Record) error {
			if fmt.Sprintf("%s=%s", stored.Key, stored.Value) == change {
				offsets = append(offsets, stored.Offset)
			}
			return nil
		}))
		return len(offsets) > 0
	})
	return offsets[0]
}

func TestConflictsAreRetriedWithTheLatestValue(t *testing.T) {
	r := newRig(t)
	u := newUniqueTable()
	// Row b takes a's value, and c takes b's. Row d conflicts only with a value that it no longer has.
	r.set("a=1", "b=2", "c=3", "c=2", "b=1", "d=1", "d=4", "a=0")
	r.start(u, topology.OnError(topology.Skip()))
	r.awaitRows(u, "a:0 b:1 c:2 d:4")
	r.awaitDelivery()
	if got := strings.Join(u.written, " "); got != "a=1 b=2 c=3 d=4 a=0 b=1 c=2" {
		t.Errorf("the target has stored %s", got)
	}
}

func TestConflictsSurviveRestartsAndTrimming(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	ahead := r.withClock()
	u := newUniqueTable()
	r.set("a=1", "b=2", "a=2", "b=1", "c=1", "c=3")
	sealed.Edit(&r.config).StopTimeout = time.Second
	for range 2 {
		r.start(u)
		r.awaitFailure(`2 rows wait because they conflict with other rows`)
		r.must(r.stop())
		ahead.Add(int64(time.Hour))
	}
	r.start(u)
	r.set("d=4")
	r.awaitRows(u, "a:1 b:2 c:3 d:4")
	if start := r.firstOffset(); start != r.offsetOf("a=2") {
		t.Errorf("the topic starts at %d, want the offset of the first conflict", start)
	}
	u.change(func() { delete(u.rows, "a") })
	r.awaitDelivery()
	r.awaitRows(u, "a:2 b:1 c:3 d:4")
	if slices.Contains(u.written, "c=1") {
		t.Errorf("the target has stored an outdated value: %s", u.written)
	}
}

func TestConflictsSurviveASavepoint(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	u := newUniqueTable()
	sealed.Edit(&r.config).StopTimeout = time.Second
	r.set("a=1", "b=1", "c=3")
	r.start(u)
	r.awaitFailure(errTaken.Error())
	r.must(r.stop())
	dir := t.TempDir() + "/saved"
	_, err := admin.Save(t.Context(), r.config, dir, admin.SaveOptions{})
	r.must(err)
	_, err = admin.Restore(t.Context(), r.config, dir, admin.RestoreOptions{})
	r.must(err)
	r.start(u)
	r.set("a=0")
	r.awaitRows(u, "a:0 b:1 c:3")
}

// saveWhileBehind saves the app while some changes wait for the table, and returns the savepoint.
func (r *rig) saveWhileBehind(u *uniqueTable, changes ...string) string {
	u.isReadOnly = true
	sealed.Edit(&r.config).StopTimeout = 100 * time.Millisecond
	r.set(changes...)
	r.start(u)
	r.awaitFailure(errDown.Error())
	r.must(r.stop())
	dir := r.TempDir() + "/saved"
	_, err := admin.Save(r.Context(), r.config, dir, admin.SaveOptions{})
	r.must(err)
	u.change(func() { u.isReadOnly = false })
	return dir
}

func (r *rig) restoreInPlace(dir string) (warnings []string) {
	restored, err := admin.Restore(r.Context(), r.config, dir, admin.RestoreOptions{})
	r.must(err)
	return restored.Warnings
}

func TestRestoreRepeatsARowThatConflictedAfterTheSave(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	u := newUniqueTable()
	dir := r.saveWhileBehind(u, "a=1", "b=1", "c=3")
	r.start(u)
	r.awaitRows(u, "a:1 c:3")
	r.must(r.stop())
	r.restoreInPlace(dir)
	r.start(u)
	r.set("a=0")
	r.awaitRows(u, "a:0 b:1 c:3")
}

func TestRestoreSkipsTheWaitingRowsThatWereStoredSince(t *testing.T) {
	slow.Extra(t)
	cases := map[string]struct {
		// between runs before the restore, and returns its warnings.
		between              func(r *rig, u *uniqueTable, dir string) []string
		warns, hidesPosition bool
	}{
		"after a restore":    {warns: true, between: func(r *rig, _ *uniqueTable, dir string) []string { return r.restoreInPlace(dir) }},
		"without a position": {hidesPosition: true, between: func(*rig, *uniqueTable, string) []string { return nil }},
		"after a reset": {warns: true, between: func(r *rig, _ *uniqueTable, _ string) []string {
			reset, err := admin.Reset(r.Context(), r.config, admin.ResetOptions{})
			r.must(err)
			return reset.Warnings()
		}},
		"with the table's backup": {between: func(_ *rig, u *uniqueTable, _ string) []string {
			clear(u.rows)
			clear(u.positions)
			u.written = nil
			return nil
		}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			u := newUniqueTable()
			u.hidesPosition = c.hidesPosition
			dir := r.saveWhileBehind(u, "a=1", "a=2")
			sealed.Edit(&r.config).StopTimeout = time.Minute
			r.start(u)
			r.awaitRows(u, "a:2")
			r.awaitDelivery()
			r.must(r.stop())
			if warnings := fmt.Sprint(c.between(r, u, dir)); c.warns && !strings.Contains(warnings, "outdated rows will stay in sink ") {
				t.Errorf("the stream's output isn't named in %s", warnings)
			}
			r.restoreInPlace(dir)
			r.start(u)
			r.set("b=3")
			r.awaitRows(u, "a:2 b:3")
			if got := strings.Join(u.written, " "); got != "a=1 a=2 b=3" {
				t.Errorf("the target has stored %s", got)
			}
		})
	}
}

// A retry doesn't move the target's position, so nothing shows that a failover has lost it.
func TestNextWriterRepeatsTheLastRetry(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	u := newUniqueTable()
	r.set("a=1", "b=1", "a=0")
	r.start(u)
	r.awaitRows(u, "a:0 b:1")
	r.awaitDelivery()
	r.must(r.stop())
	u.change(func() { delete(u.rows, "b") })
	r.start(u)
	r.awaitRows(u, "a:0 b:1")
}

func TestMoreConflictsThanFitInMemory(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	u := newUniqueTable()
	const lasting = 20 // enough to fill the memory
	padding := strings.Repeat(" ", 500_000)
	r.set("a=1", "b=2")
	for i := range lasting {
		r.set(fmt.Sprint("x", i, "=1", padding))
	}
	r.set("c=2"+padding, "b=0")
	r.start(u)
	r.awaitRows(u, "a:1 b:0 c:2")

	u.change(func() { u.rows = map[string]string{} })
	for i := range lasting - 1 {
		r.set(fmt.Sprint("x", i, "=x", i))
	}
	r.awaitDelivery()
	if len(u.rows) < lasting || u.rows[fmt.Sprint("x", lasting-1)] != "1" {
		t.Errorf("the table has %v", u.rows)
	}
}

func TestLastingConflictFollowsThePolicy(t *testing.T) {
	r := newRig(t)
	r.create(letters.Name)
	ahead := r.withClock()
	u := newUniqueTable()
	r.set("a=1")
	r.start(u, topology.OnError(topology.DeadLetter(letters.Name)))
	r.awaitRows(u, "a:1") // after a commit, so that the offsets in the input and in the sink's topic differ
	r.set("b=1")
	r.awaitFailure(fmt.Sprintf(`row "b" at offset %d:`, r.offsetOf("b=1")))
	ahead.Add(int64(11 * time.Minute))
	r.awaitDelivery()
	if end, err := r.client.ListOffset(t.Context(), client.Partition{Topic: letters.Name}, client.LatestOffset); end != 1 {
		t.Errorf("got %d dead letters, error %v", end, err)
	}
}

func TestTargetLosesARetry(t *testing.T) {
	slow.Extra(t)
	r := newRig(t)
	u := newUniqueTable()
	r.set("a=1", "b=1", "a=0")
	r.start(u)
	r.awaitRows(u, "a:0 b:1")
	u.change(func() {
		delete(u.rows, "b")
		u.fails = true
	})
	r.awaitRows(u, "a:0 b:1")
}

func TestShortRunsTrimTheTopic(t *testing.T) {
	r := newRig(t)
	ahead := r.withClock()
	to := &target{}
	r.send("ab")
	for _, run := range []struct {
		at    time.Duration
		start int64
	}{{0, 0}, {time.Minute, 0}, {9 * time.Minute, 0}, {12 * time.Minute, 2}} {
		ahead.Store(int64(run.at))
		r.start(to)
		delivered := len(to.Records())
		r.send("c")
		await.True(t, "the target has a new record", func() bool { return len(to.Records()) > max(2, delivered) })
		r.must(r.stop())
		if start := r.firstOffset(); min(start, 2) != run.start {
			t.Errorf("after %v, the topic starts at %d", run.at, start)
		}
	}
}
