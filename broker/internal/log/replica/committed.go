package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A follower never destroys records that it knows to be committed.
//
// Elections normally guarantee that the leader has every committed record. The exceptions are unclean elections and
// losses that went undetected. Suppose that A and B have lost offsets 8 and 9 while C is down. A is elected and
// writes new records at those offsets. When C returns, it must truncate its log to match, yet it holds the last copy
// of two acknowledged records. So it moves them to a separate directory and raises an alert. `leat log repair` can
// then append them to the partition again.
//
// C has restarted in the meantime, so it has to learn from its disk which records were committed. For that purpose,
// each broker saves its high watermarks every few seconds. Records above the saved high watermark may have been
// committed too, so they are also preserved if an unclean election has taken place since they were written.
//
// The saved high watermark also reveals losses that leave no trace in the log itself. A log that ends below it is
// marked doubtful, even after a clean shutdown.

// DefaultCheckpointInterval is Kafka's default of replica.high.watermark.checkpoint.interval.ms.
const DefaultCheckpointInterval = 5 * time.Second

// knownCommitted returns the offset below which this replica knows the records to be committed. The caller holds mu.
func (r *Replica) knownCommitted() int64 { return max(r.committed, r.core.HighWatermark()) }

// loadCommitted reads the high watermarks saved by the previous run.
func (m *Manager) loadCommitted() {
	m.checkpointed = m.cfg.Directory.ReadCommitted()
	for _, c := range m.checkpointed {
		m.committedBefore[key{c.TopicID, c.Partition}] = c.Offset
	}
}

// checkpoint stores the high watermarks of the replicated partitions, if they have changed. Do not call it
// concurrently.
func (m *Manager) checkpoint() {
	var list []storage.Committed
	m.Each(func(r *Replica) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if offset := max(r.committed, min(r.core.HighWatermark(), r.core.synced)); offset > 0 && len(r.meta.Replicas) > 1 {
			list = append(list, storage.Committed{LogID: storage.LogID{Topic: r.name, Partition: r.partition, TopicID: r.topic}, Offset: offset})
		}
	})
	if slices.Equal(list, m.checkpointed) {
		return
	}
	switch err := m.cfg.Directory.WriteCommitted(list); {
	case err == nil:
		m.checkpointed = list
	case !errors.Is(err, vfs.ErrNoSpace) && !errors.Is(err, storage.ErrFenced): // these are reported elsewhere
		m.logger.Warn().Err(err).Msg("cannot store the high watermarks. After a crash, this broker may not notice that it has lost records")
	}
}

// checkComplete checks a newly opened log for lost records. If there are other replicas, the records will be copied
// from them. Otherwise the loss is accepted.
func (m *Manager) checkComplete(log *storage.Log, k key, replicas int) error {
	logger := m.logger.With().Str("topic", log.Topic()).Int32("partition", k.partition).Logger()
	switch lost, committed := log.LostSegment(), m.committedBefore[k]; {
	case log.Damaged() != nil:
	case lost != nil && replicas == 1:
		logger.Error().Err(lost).Msg("the partition's only replica has lost records, so consumers will not receive them. Restore a backup if you need them")
		return log.AcceptLoss()
	case log.Unproven() && replicas == 1:
		return log.AcceptLoss()
	case lost != nil:
		_ = log.Fence(lost) // callers learn of the error from log.Damaged
		return log.Doubt()
	case log.EndOffset() < committed && !log.Doubtful():
		logger.Error().Int64("log_end", log.EndOffset()).Int64("committed", committed).
			Msg("the log has lost committed records. They will be copied from another replica. Check the disk")
		m.committedBefore[k] = log.EndOffset() // so that reopen doesn't report the same loss again
		return log.Doubt()
	}
	return nil
}

// replaceUnproven fences a log whose segment inventory or producer snapshot is missing, so that it will be recopied. It
// does nothing until there is another in-sync replica to copy from. If the log is the leader's, the first follower that
// catches up takes over (see Partition.propose).
func (r *Replica) replaceUnproven() {
	if r.log != nil && r.log.Unproven() && r.Failure() == nil && r.replaceable() {
		r.damaged(r.log.Fence(&storage.DamageError{File: r.log.Dir(), Offset: r.log.StartOffset(),
			Err: errors.New("its list of segments or its producer snapshot is missing, perhaps after a crash, so it may be incomplete")}))
	}
}

// cut truncates the log at offset. If reset is true, it empties the log instead, and restarts it at offset.
//
// missing is the first offset that the leader may not have. If any record from there on may have been committed, the
// removed data is set aside rather than deleted.
func (r *Replica) cut(offset int64, reset bool, missing int64, fx *Effects) error {
	end := r.log.Reached()
	r.mu.Lock()
	committed := min(r.knownCommitted(), end)
	uncleanEpoch := r.meta.UncleanEpoch
	r.mu.Unlock()
	missing = max(missing, r.log.StartOffset())
	var dir string
	var err error
	switch keep := missing < committed || (missing < end && uncleanEpoch > max(r.log.EpochAt(end-1), 0)); {
	case keep && reset:
		dir, err = r.log.ResetAndKeep(offset)
	case keep:
		dir, err = r.log.TruncateAndKeep(offset)
	case reset:
		err = r.log.ResetTo(offset)
	default:
		err = r.log.TruncateTo(offset)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.committed = min(r.committed, r.log.EndOffset())
	r.core.Truncated(r.log.EndOffset(), fx)
	r.mu.Unlock()
	if dir != "" {
		what := "the leader lacks committed records"
		if committed <= missing {
			what = "after an unclean election, the leader may lack committed records"
		}
		r.manager.logger.Error().Str("topic", r.name).Int32("partition", r.partition).Int64("from", missing).Int64("to", end-1).Str("kept_in", dir).
			Msg(what + ". This replica has moved them from its log to a separate directory. Run `leat log repair` with that directory to append them again")
	}
	return nil
}
