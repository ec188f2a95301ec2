package eventsource

import "github.com/leatlog/leat/internal/plan/entityinfo"

// enterEpoch sets a.epoch. An epoch is a period during which a partition runs with one model, that is, one version of
// the code that computes states. If the stored epoch has a different model, enterEpoch starts a new epoch.
//
// Comparing models alone wouldn't be enough. Suppose that a team deploys Version(2) with a bug, rolls back to 1, and
// deploys a corrected Version(2). A key that was idle during the rollback still has its buggy snapshot, whose model
// looks current again. So only snapshots from the current epoch are used, and a task records its epoch even if no
// message arrives.
//
// Counting deploys in the catalog would miss the removal of a canary, because the processes that take back the
// canary's tasks don't restart.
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
		a.audit.drift = last.Drift
		return nil
	}
	a.epoch = last.Number + 1
	return a.storeEpoch()
}

func (a *agent) storeEpoch() error {
	return a.put(entityinfo.EpochKey, entityinfo.Epoch{Number: a.epoch, Model: a.snapshotSerde.model, Drift: a.audit.drift})
}
