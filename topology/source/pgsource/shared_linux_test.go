package pgsource_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/pgsource"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// sharing runs sources as one app does, and restarts them one at a time.
type sharing struct {
	t       *testing.T
	db      database
	shared  sync.Map
	sources map[string]source.Source[int, item]
}

func newSharing(t *testing.T, tables ...string) *sharing {
	s := &sharing{t: t, db: newDatabase(t), sources: map[string]source.Source[int, item]{}}
	for _, name := range tables {
		s.db.Query(t, `CREATE TABLE `+name+` (id int PRIMARY KEY, v int); INSERT INTO `+name+` VALUES (0, 0)`)
		s.sources[name] = pgsource.Table[int, item](s.db.URL, name)
	}
	return s
}

func (s *sharing) start(name string, from []byte, beforeEmit func(record) error) *sourcetest.Run[int, item] {
	return sourcetest.Start[int, item](s.t, hooked{s.sources[name], beforeEmit}, from, s.db.host, func(h *source.Host) {
		h.Name = name
		h.Share = func(key, value any) any {
			first, _ := s.shared.LoadOrStore(key, value)
			return first
		}
	})
}

func accept(record) error { return nil }

func awaitRecords(run *sourcetest.Run[int, item], n int) state {
	return run.Await(func(s state) bool { return s.CaughtUp && len(s.Records) == n })
}

func TestFailedTableNeitherDelaysOthersNorMissesChanges(t *testing.T) {
	t.Parallel()
	s := newSharing(t, "healthy", "failing")
	healthy := s.start("healthy", nil, accept)
	failing := s.start("failing", nil, func(r record) error {
		if r.Key == 2 {
			return errors.New("crashed")
		}
		return nil
	})
	awaitRecords(healthy, 1)
	awaitRecords(failing, 1)
	s.db.Query(t, `INSERT INTO healthy VALUES (1, 1); INSERT INTO failing VALUES (1, 1)`)
	s.db.Query(t, `INSERT INTO healthy VALUES (2, 2); INSERT INTO failing VALUES (2, 2)`)
	expectError(t, failing.Wait(), "crashed")
	s.db.Query(t, `INSERT INTO healthy SELECT n, n FROM generate_series(3, 5000) n; INSERT INTO failing SELECT n, n FROM generate_series(3, 5000) n`)
	awaitRecords(healthy, 5001)

	var writing sync.WaitGroup
	writing.Go(func() {
		s.db.Query(t, `DO $$ BEGIN FOR n IN 5001..7000 LOOP INSERT INTO failing VALUES (n, n); COMMIT; END LOOP; END $$`)
	})
	recovered := awaitRecords(s.start("failing", failing.State().Position, accept), 6999)
	writing.Wait()
	for i, r := range recovered.Records {
		if r.Key != i+2 || r.Snapshot {
			t.Fatalf("record %d after the failure is %+v", i, r)
		}
	}
	s.db.await(t, "SELECT count(*) = 1"+s.db.slot())
}

func TestTableLoadsWhileOthersContinue(t *testing.T) {
	t.Parallel()
	s := newSharing(t, "steady", "altered")
	steady := s.start("steady", nil, accept)
	var isLoading atomic.Bool
	mayFinish := make(chan struct{})
	altered := s.start("altered", nil, func(r record) error {
		if r.Snapshot && r.Value.V == "7" {
			isLoading.Store(true)
			<-mayFinish
		}
		return nil
	})
	awaitRecords(altered, 1)
	s.db.Query(t, `ALTER TABLE altered ALTER v TYPE bigint USING 7`)
	await.True(t, "the table is being reloaded", isLoading.Load)
	s.db.Query(t, `INSERT INTO steady VALUES (1, 1); INSERT INTO altered VALUES (1, 1)`)
	if got := awaitRecords(steady, 2).Figures["snapshots"]; got != 1 {
		t.Errorf("the other table took %v snapshots, want 1", got)
	}
	close(mayFinish)
	awaitRecords(altered, 4) // the first load, Clear, the second load, and the insert
}

func TestSlotThatKeepsGettingLostIsNotRecreatedAtOnce(t *testing.T) {
	t.Parallel()
	s := newSharing(t, "items")
	var position []byte
	await.True(t, "the source waits before it reloads again", func() bool {
		run := s.start("items", position, accept)
		run.Await(func(s state) bool { return s.CaughtUp || s.Ended })
		if err := run.Stop(); err != nil {
			expectError(t, err, "was lost again")
			return true
		}
		position = run.State().Position
		s.db.await(t, "SELECT bool_or(active) IS NOT TRUE"+s.db.slot())
		s.db.Query(t, "SELECT pg_drop_replication_slot(slot_name)"+s.db.slot())
		return false
	})
}

func TestRestoreStopsASourceThatCannotTell(t *testing.T) {
	t.Parallel()
	s := newSharing(t, "ahead", "behind")
	positions := map[string][]byte{}
	for name := range s.sources {
		run := s.start(name, nil, accept)
		awaitRecords(run, 1)
		must(t, run.Stop())
		positions[name] = run.State().Position
	}
	positions["ahead"][lsnAt] = 0x7f // as if the server's WAL had once been much longer
	for _, name := range []string{"ahead", "behind"} {
		expectError(t, s.start(name, positions[name], accept).Wait(), "restored to an earlier state")
	}
}
