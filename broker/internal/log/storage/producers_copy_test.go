package storage

import (
	"errors"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// An empty follower has nothing but its snapshot to know the producers from. If that is damaged, it must ask again.
func TestEmptyLogWithADamagedSnapshotLacksProducers(t *testing.T) {
	leader := mustOpen(t, vfs.NewMem(), smallConfig())
	mustAppend(t, leader, idempotentBatch(7, 0, 0, 5))
	snapshot := leader.ProducersBefore(5)

	disk := vfs.NewMem()
	follower := mustOpen(t, disk, smallConfig())
	if err := errors.Join(follower.ResetTo(5), follower.AdoptProducers(snapshot), follower.Close()); err != nil {
		t.Fatal(err)
	}
	if err := vfs.ReplaceFile(disk, follower.Dir(), segmentName(5, snapshotSuffix), snapshot[:len(snapshot)-1]); err != nil {
		t.Fatal(err)
	}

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
