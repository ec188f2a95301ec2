package replica

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Report describes a log to the controller, which decides whether it may lead. See controller.LogReport for the
// fields.
type Report struct {
	Topic       metadata.UUID
	Partition   int32
	LeaderEpoch int32
	LastEpoch   int32
	Start       int64 // see controller.LogStart
	End         int64
	Committed   int64
	Doubtful    bool
	Damaged     bool
}

// reports tracks the logs that must be reported to the controller, so that a heartbeat doesn't have to scan all
// partitions. It is usually empty.
type reports struct {
	mu         sync.Mutex // no other lock is taken while it is held
	doubtful   map[key]*storage.Log
	leaderless map[key]*Replica
	news       bool  // a partition has lost its leader or inherited a start since the last call of Reports
	doubts     int64 // number of doubtful logs since the start
}

// noteDoubt reports whether a newly opened log may have lost records, and if so, queues it for reporting.
func (s *reports) noteDoubt(k key, log *storage.Log) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !log.Doubtful() {
		return false
	}
	if s.doubtful[k] == nil {
		s.doubtful[k] = log
		s.doubts++
	}
	return true
}

// askToCompare reports a damaged leader's log as doubtful, if the only replicas that could replace it have crashed.
//
// The controller won't elect a crashed replica without comparing logs, so it rejects the leader's resignation. The
// partition would stay offline, even though another log may be complete. The report leaves the partition leaderless,
// which triggers the comparison. If this replica is reelected, it holds the last copy of some records, so it doesn't
// ask again.
func (r *Replica) askToCompare() {
	r.mu.Lock()
	m := r.meta
	asks := !r.askedToCompare && r.log != nil && errors.Is(r.failure, storage.ErrDamaged) &&
		m != nil && m.Leader == r.manager.cfg.NodeID && len(m.ISR) == 1 && len(m.LastKnownELR) > 0
	r.askedToCompare = r.askedToCompare || asks
	r.mu.Unlock()
	s := &r.manager.reports
	if asks {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.doubtful[r.key()] = r.log
		s.news = true
	}
}

// noteLeader is called after a replica has applied metadata.
func (s *reports) noteLeader(r *Replica, leader int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := r.key()
	if leader < 0 && r.log != nil {
		s.news = s.news || s.leaderless[k] == nil
		s.leaderless[k] = r
	} else {
		delete(s.leaderless, k)
	}
}

// forget is called when a replica is removed.
func (s *reports) forget(k key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.doubtful, k)
	delete(s.leaderless, k)
}

// Reports describes the logs that are doubtful or whose partition has no leader, in a deterministic order.
func (m *Manager) Reports() []Report {
	m.reports.mu.Lock()
	doubtful := maps.Clone(m.reports.doubtful)
	leaderless := maps.Clone(m.reports.leaderless)
	m.reports.news = false
	m.reports.mu.Unlock()
	var list []Report
	for k, r := range leaderless {
		report := r.report()
		report.Doubtful = doubtful[k] != nil
		delete(doubtful, k)
		list = append(list, report)
	}
	for k := range doubtful {
		list = append(list, Report{Topic: k.topic, Partition: k.partition, LeaderEpoch: -1, Doubtful: true})
	}
	slices.SortFunc(list, func(a, b Report) int { return key{a.Topic, a.Partition}.compare(key{b.Topic, b.Partition}) })
	return list
}

// HasNews reports whether a partition has lost its leader or inherited a start since the last call of Reports.
func (m *Manager) HasNews() bool {
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	return m.reports.news
}

func (r *Replica) report() Report {
	report := Report{Topic: r.topic, Partition: r.partition, LeaderEpoch: -1}
	r.mu.Lock()
	if r.meta.Leader < 0 {
		report.LeaderEpoch = r.meta.LeaderEpoch
	}
	report.End = min(r.core.synced, r.core.end)
	report.Damaged = errors.Is(r.failure, storage.ErrDamaged)
	report.Committed = r.knownCommitted()
	r.mu.Unlock()
	report.Start = r.log.DeletedBelow()
	report.LastEpoch = r.log.LatestEpoch()
	if report.Damaged {
		report.End = r.log.Reached()
	}
	if report.LastEpoch > report.LeaderEpoch { // possible only if the log's epoch is corrupt; see checkEpochs
		report.LastEpoch = -1
	}
	return report
}

// Reported clears the doubtful mark on the logs in list. Call it once the controller has accepted the reports and
// this broker has applied the resulting metadata changes.
func (m *Manager) Reported(list []Report) {
	for _, report := range list {
		k := key{report.Topic, report.Partition}
		m.reports.mu.Lock()
		log := m.reports.doubtful[k]
		m.reports.mu.Unlock()
		if log == nil || !report.Doubtful {
			continue
		}
		if err := log.Trust(); err != nil {
			m.logger.Warn().Err(err).Msg("cannot record that a log's possible data loss was reported. It will be reported again after the next restart")
		}
		m.reports.mu.Lock()
		delete(m.reports.doubtful, k)
		m.reports.mu.Unlock()
	}
}

// InheritStart deletes the records below start, because the controller is about to elect this replica and another one
// has deleted them. It does nothing unless the partition is still leaderless in the given epoch.
func (m *Manager) InheritStart(topic metadata.UUID, partition, leaderEpoch int32, start int64) {
	r, _ := m.Replica(topic, partition) // an error means that the replica has been removed
	if r == nil || r.log == nil {
		return
	}
	r.appendMu.Lock()
	leader, epoch := r.Leader()
	var err error
	if leader < 0 && epoch == leaderEpoch {
		err = r.log.AdvanceStart(start)
	}
	r.appendMu.Unlock()
	if err != nil {
		m.logger.Error().Err(err).Str("topic", r.name).Int32("partition", partition).Int64("log_start", start).
			Msg("cannot delete records that other replicas have deleted. If consumers receive them again, repeat the deletion")
		return
	}
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	m.reports.news = true
}

// Doubts returns how many logs were doubtful or damaged when they were opened.
func (m *Manager) Doubts() int64 {
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	return m.reports.doubts
}
