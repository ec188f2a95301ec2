package eventsource

import "github.com/leatlog/leat/internal/engine/entityinfo"

// enterEpoch sets a.epoch. It begins a new epoch unless the stored one has this program's model.
//
// Suppose that a team deploys Version(2) with a bug, rolls back to 1, and deploys a corrected Version(2). A key that
// was not used during the rollback still has its buggy snapshot, and that snapshot's model looks current again. So only
// snapshots from the current epoch are used, and a task enters its epoch even if no message arrives.
//
// The rejected alternative is to count deploys in the catalog. That misses the removal of a canary, because the
// processes that take its tasks back don't restart.
func (a *agent) enterEpoch() error {
	if a.epoch != 0 {
		return nil
	}
	var last entityinfo.Epoch
	row, found, err := a.store.Get(nil, []byte(entityinfo.EpochKey))
	if err == nil && found {
		err = a.decodeRow(entityinfo.EpochKey, row, &last)
	}
	if err != nil {
		return err
	}
	if last.Model == a.snapshotSerde.model {
		a.epoch = last.Number
		return nil
	}
	a.epoch = last.Number + 1
	return a.put(entityinfo.EpochKey, entityinfo.Epoch{Number: a.epoch, Model: a.snapshotSerde.model})
}
