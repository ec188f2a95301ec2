package eventsource

import (
	"strconv"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Suppose that a team deploys Version(2) with a bug, rolls back to 1, and deploys a corrected Version(2). A key that
// was not used during the rollback still has its buggy snapshot, and that snapshot's model looks current again.
//
// So each partition has an epoch, which advances whenever a program with another model takes the partition over. Only
// snapshots from the current epoch are used. The epoch is kept in an empty snapshot under a reserved key, so it is
// committed, restored and reset together with the snapshots.
//
// The rejected alternative is to count deploys in the catalog. That misses the removal of a canary, because the
// processes that take its tasks back don't restart.

// epochKey returns the reserved key. It hashes to the task's partition like every other key in the store.
func (a *agent) epochKey() string {
	for n := 0; ; n++ {
		key := entityinfo.EpochKeyPrefix + "epoch " + strconv.Itoa(n)
		if client.PartitionOf([]byte(key), a.c.Tasks()) == a.c.Task().Partition {
			return key
		}
	}
}

// enterEpoch sets a.epoch. It begins a new epoch unless the stored one has this program's model.
func (a *agent) enterEpoch() error {
	if a.epoch != 0 {
		return nil
	}
	key := a.epochKey()
	last, found, err := a.snapshots.Get(a.c, key)
	if err != nil {
		return a.c.Fail(err)
	}
	if !found {
		last = &snapshot{}
	}
	if last.Model == a.snapshotSerde.model {
		a.epoch = last.Epoch
		return nil
	}
	// A rescale can bring snapshots here without their partition's epoch. A count from 1 could match theirs by accident.
	a.epoch = max(last.Epoch+1, a.ctx.WallTime())
	return a.c.Fail(a.snapshots.Put(a.c, key, &snapshot{Model: a.snapshotSerde.model, Epoch: a.epoch}))
}

// endForeignEpoch ends another model's epoch when the task starts, because no message may arrive during a rollback.
func (a *agent) endForeignEpoch() error {
	if a.epochChecked {
		return nil
	}
	a.epochChecked = true
	key := a.epochKey()
	last, found, err := a.snapshots.Get(a.c, key)
	if err != nil || !found || last.Model == a.snapshotSerde.model {
		return err
	}
	if err := a.enterEpoch(); err != nil {
		return err
	}
	return a.send(a.def.name, key, message{Kind: kindTick, ID: "epoch"}) // an idle task commits only if it has output
}
