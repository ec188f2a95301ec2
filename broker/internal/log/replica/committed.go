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
// Elections make sure that the leader has all of them, with two exceptions: an unclean election, and a loss that
// no comparison has revealed. Suppose that A and B have lost the offsets 8 and 9, C stays away, and A is elected
// and writes other records there. When C returns, it has to truncate its log, because the offsets are taken. But it
// has the last copy of two acknowledged records. So it moves them to a directory of their own and raises an alert,
// and `leat log repair` can append them to the partition again.
//
// C has restarted in the meantime, so it must find on its disk what was committed. Each broker stores its high
// watermarks every few seconds. Newer records may have been committed too. If the metadata shows an unclean
// election after them, they are kept as well.
//
// A stored high watermark also shows a loss that leaves no trace in the log itself. A log that ends before it is
// doubtful, even after a clean shutdown.

// DefaultCheckpointInterval is Kafka's default of replica.high.watermark.checkpoint.interval.ms.
const DefaultCheckpointInterval = 5 * time.Second

// knownCommitted returns the offset below which this replica knows the records to be committed. The caller holds mu.
func (r *Replica) knownCommitted() int64 { return max(r.committed, r.core.HighWatermark()) }

// loadCommitted reads the high watermarks of the last run.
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

// checkComplete looks for losses in a log that was just opened. Another replica replaces what is lost.
func (m *Manager) checkComplete(log *storage.Log, k key, replicas int) error {
	logger := m.logger.With().Str("topic", log.Topic()).Int32("partition", k.partition).Logger()
	switch lost, committed := log.LostSegment(), m.committedBefore[k]; {
	case log.Damaged() != nil:
	case lost != nil && replicas == 1:
		logger.Error().Err(lost).Msg("records of the only replica are lost, and consumers will not get them. Restore a backup if you need them")
		return log.AcceptLoss()
	case log.Unlisted() && replicas == 1:
		return log.AcceptLoss()
	case lost != nil:
		_ = log.Fence(lost) // reported by Damaged
		return log.Doubt()
	case log.EndOffset() < committed && !log.Doubtful():
		logger.Error().Int64("log_end", log.EndOffset()).Int64("committed", committed).
			Msg("the log has lost committed records. They are copied from another replica. Check the disk")
		m.committedBefore[k] = log.EndOffset() // reopen checks a log again when its doubt has ended
		return log.Doubt()
	}
	return nil
}

// replaceUnlisted fences a log that may lack a segment, as soon as another replica is in sync to copy it from.
func (r *Replica) replaceUnlisted() {
	if r.log != nil && r.log.Unlisted() && r.Failure() == nil && r.replaceable() {
		r.damaged(r.log.Fence(&storage.DamageError{File: r.log.Dir(), Offset: r.log.StartOffset(),
			Err: errors.New("the list of its segments is missing, as after a crash during compaction, so it cannot show that it is complete")}))
	}
}

// cut removes the records from an offset on. With reset it removes all, and the log continues at that offset. It
// keeps the bytes if the leader lacks records, from the offset missing on, that were committed or may have been.
func (r *Replica) cut(offset int64, reset bool, missing int64) error {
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
	r.mu.Unlock()
	if dir != "" {
		what := "the leader lacks committed records"
		if committed <= missing {
			what = "after an unclean election, the leader may lack committed records"
		}
		r.manager.logger.Error().Str("topic", r.name).Int32("partition", r.partition).Int64("from", missing).Int64("to", end-1).Str("kept_in", dir).
			Msg(what + ". This replica has removed them from its log and kept them. Run `leat log repair` with that directory to append them again")
	}
	return nil
}
