package storage

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// An empty follower has nothing but its snapshot to know the producers from. If that is damaged, it must ask again.
func TestEmptyLogWithADamagedSnapshotLacksProducers(t *testing.T) {
	leader := mustOpen(t, vfs.NewMem(), smallConfig())
	mustAppend(t, leader, idempotentBatch(7, 0, 0, 5))
	snapshot, err := leader.ProducersBefore(5)
	if err != nil {
		t.Fatal(err)
	}

	disk := vfs.NewMem()
	follower := mustOpen(t, disk, smallConfig())
	if err := errors.Join(follower.ResetTo(5), follower.AdoptProducers(snapshot), follower.Close()); err != nil {
		t.Fatal(err)
	}
	if err := vfs.ReplaceFile(disk, follower.Dir(), segmentName(5, snapshotSuffix), snapshot[:len(snapshot)-1]); err != nil {
		t.Fatal(err)
	}
	mustSucceed(t, disk.Remove(follower.path(spareName)))

	follower = mustOpen(t, disk, smallConfig())
	if !follower.LacksProducers() {
		t.Fatal("the log trusts its damaged snapshot")
	}
	if err := follower.AdoptProducers(snapshot); err != nil {
		t.Fatal(err)
	}
	if follower.LacksProducers() || len(follower.Producers()) != 1 {
		t.Errorf("the log has the producers %+v after the leader has sent them again", follower.Producers())
	}
}

// The later batches may be truncated, so they must leave no trace in the snapshot.
func TestProducersBeforeIgnoresLaterBatches(t *testing.T) {
	l := mustOpen(t, vfs.NewMem(), smallConfig())
	mustAppend(t, l, idempotentBatch(7, 0, 0, 5))
	want := encodeSnapshot(l.producers.sorted())
	for sequence := range int32(rememberedBatches + 1) {
		mustAppend(t, l, idempotentBatch(7, 0, 5+sequence, 1))
	}
	mustAppend(t, l, idempotentBatch(8, 0, 0, 1))

	if got, err := l.ProducersBefore(5); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %x and %v, want %x", got, err, want)
	}
	if len(l.Producers()) != 2 {
		t.Errorf("the log's own producers have changed to %+v", l.Producers())
	}
}

// Later snapshots are valid, but lack the lost producers. They must not make the log look complete.
func TestLostProducersOutliveRestarts(t *testing.T) {
	for name, hasNewerSnapshot := range map[string]bool{"found at the start": false, "found by a follower": true} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			d := mustOpenDirectory(t, disk)
			l := mustLog(t, d, "orders", 0, 1)
			restart := func() {
				mustSucceed(t, d.Close())
				d = mustOpenDirectory(t, disk)
				l = mustLog(t, d, "orders", 0, 1)
			}
			mustSucceed(t, errors.Join(l.ResetTo(5), l.AdoptProducers(encodeSnapshot(nil))))
			if hasNewerSnapshot {
				mustAppend(t, l, idempotentBatch(7, 0, 0, 1))
			}
			flipBit(t, disk, l.path(segmentName(5, snapshotSuffix)), 3, 1)
			flipBit(t, disk, l.path(spareName), 3, 1)
			restart()
			if hasNewerSnapshot {
				_, err := l.ProducersBefore(5)
				mustSucceed(t, err)
			}
			mustAppend(t, l, idempotentBatch(8, 0, 0, 1))
			restart()
			if !l.Unproven() || !l.Doubtful() {
				t.Errorf("unproven %v, doubtful %v, want both", l.Unproven(), l.Doubtful())
			}
			mustSucceed(t, l.ResetTo(5))
			restart()
			if l.Unproven() {
				t.Error("the emptied log is still unproven")
			}
		})
	}
}

func TestProducersSurviveDamageToTheFirstSnapshot(t *testing.T) {
	for _, damagedFirst := range []bool{false, true} {
		disk := vfs.NewMem()
		l := mustOpen(t, disk, smallConfig())
		mustAppend(t, l, idempotentBatch(7, 0, 0, 5))
		mustSucceed(t, l.roll(5))
		steps := []func(){
			func() { mustSucceed(t, l.AdvanceStart(5)) },
			func() { flipBit(t, disk, l.path(segmentName(5, snapshotSuffix)), 3, 1) },
		}
		if damagedFirst {
			slices.Reverse(steps)
		}
		for _, step := range steps {
			step()
		}
		mustSucceed(t, l.Close())
		if got := mustOpen(t, disk, smallConfig()).Producers(); len(got) != 1 {
			t.Errorf("damaged before the deletion: %v. The log has the producers %+v", damagedFirst, got)
		}
	}
}

// If all records have been deleted, a log that loses its segment still ends where the other replicas do. It must not pass for
// their equal, because an election could then make the partition forget its producers.
func TestLogThatLosesItsDeletedRecordsIsUnproven(t *testing.T) {
	for name, lose := range map[string]func(disk vfs.FS, dir, segment string) error{
		"missing": func(disk vfs.FS, dir, segment string) error { return disk.Remove(path.Join(dir, segment)) },
		"emptied": func(disk vfs.FS, dir, segment string) error { return vfs.ReplaceFile(disk, dir, segment, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			l := mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1)
			mustAppend(t, l, idempotentBatch(7, 0, 0, 5))
			mustSucceed(t, l.AdvanceStart(5))
			disk = disk.Kill()
			mustSucceed(t, lose(disk, l.Dir(), segmentName(0, logSuffix)))

			// The broker may also be killed at any step of that recovery.
			var killed []*vfs.Mem
			mustLog(t, mustOpenDirectory(t, vfs.NewFaulty(disk, func(o vfs.Operation) error {
				if o.Mutates() {
					killed = append(killed, disk.Kill())
				}
				return nil
			})), "orders", 0, 1)
			for step, disk := range append(killed, disk.Kill()) {
				l = mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1)
				if l.EndOffset() != 5 || !l.Unproven() {
					t.Errorf("after a kill at step %d, the log ends at %d, and Unproven is %v", step, l.EndOffset(), l.Unproven())
				}
			}
		})
	}
}
