package controller

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Elections among replicas that may have lost records. KIP-966 calls this unclean recovery.
//
// # The problem
//
// The power of three nodes fails, and the last write of one of them is unreadable afterwards. If that node led,
// the other two would truncate their logs to match its shorter one. So a replica that cannot prove that it has
// all its records must not lead. But after a power failure this can be true of all replicas, and one of them has to.
//
// # Outline
//
//  1. A broker opens its logs while it is fenced. Its first heartbeat names those that are doubtful. (If it does not
//     sync before it acknowledges, all of them are, and its registration says so.)
//  2. The controller removes these replicas from the in-sync and the eligible replicas before it unfences the
//     broker. If they were eligible, it keeps them in LastKnownELR.
//  3. While an in-sync or eligible replica remains, only that one can lead, however long it is away. The doubtful
//     replicas follow it, and copy what they lack.
//  4. Otherwise the partition has no leader. Brokers report the ends of their logs of such partitions in each
//     heartbeat, and the controller elects the most complete log: the one with the newest leader epoch, and among
//     those the longest. A leader has all acknowledged records of earlier epochs, so no other log has more of them.
//
// The controller compares all replicas, not only those of LastKnownELR. With min.insync.replicas=1 that list has
// only the broker that happened to restart last, although the others were in sync until the power failed. It waits
// for the replicas in the list without a limit, and for the others for absentPatience. An operator who cannot wait
// can ask for an unclean election.
//
// # Invariants
//
//   - A report counts only in the leader epoch in which it was made. That epoch has no leader, so the log does not
//     change.
//   - Reports belong to the session of their broker. A restart, which can shorten logs, drops them. A new controller
//     gets them again with the next heartbeats.
//
// # Rejected design
//
// Kafka treats every broker that was not shut down cleanly as doubtful, because it does not sync. Then no partition
// would have a leader after a power failure until all its replicas are back. A broker that syncs and finds no trace
// of an unreadable write knows that it has its records.

// absentPatience is how long an election waits for a replica that was not eligible. It covers machines that need
// longer to boot than others.
const absentPatience = time.Minute

// LogReport describes a log that is doubtful, or whose partition has no leader.
type LogReport struct {
	Topic     metadata.UUID
	Partition int32
	// LeaderEpoch is the epoch in which the partition has no leader. It is -1 if the broker knows of a leader.
	LeaderEpoch int32
	LastEpoch   int32 // newest leader epoch in the log, or -1
	End         int64 // the log is durable up to this offset
	Doubtful    bool  // it may lack records that it had before the broker started
	Damaged     bool  // it has had records up to End, but cannot be read or lead without a repair
}

// logReportsTag is the tagged field of a heartbeat with the reports. Kafka's numbers start at 0.
const logReportsTag = 10_000

// SetLogReports adds reports to a heartbeat.
func SetLogReports(request *kmsg.BrokerHeartbeatRequest, reports []LogReport) {
	if len(reports) == 0 {
		return
	}
	data, err := binary.Append(nil, binary.BigEndian, reports)
	if err != nil {
		panic(err) // all fields have a fixed size
	}
	request.UnknownTags.Set(logReportsTag, data)
}

// logReports is the inverse of SetLogReports.
func logReports(request *kmsg.BrokerHeartbeatRequest) (reports []LogReport, refusal *kerr.Error) {
	request.UnknownTags.Each(func(tag uint32, data []byte) {
		if tag != logReportsTag {
			return
		}
		reports = make([]LogReport, len(data)/binary.Size(LogReport{}))
		if n, err := binary.Decode(data, binary.BigEndian, reports); err != nil || n != len(data) {
			refusal = kerr.InvalidRequest
		}
	})
	return reports, refusal
}

// reported is a report in the session of its broker.
type reported struct {
	LogReport
	since time.Time // when the broker first made it in this leader epoch
}

// partitionOf returns the partition of a report, or nil if the broker has no replica of it.
func (c *Controller) partitionOf(broker int32, r *LogReport) (*metadata.Topic, *metadata.Partition) {
	t, known := c.image.TopicByID(r.Topic)
	if !known || r.Partition < 0 || int(r.Partition) >= len(t.Partitions) || !slices.Contains(t.Partitions[r.Partition].Replicas, broker) {
		return nil, nil
	}
	return t, &t.Partitions[r.Partition]
}

// takeReports stores the reports of a heartbeat, and makes the doubtful replicas ineligible.
func (c *Controller) takeReports(broker int32, s *session, reports []LogReport) {
	before := s.logs
	s.logs = make(map[partitionID]reported, len(reports))
	var changes []metadata.Change
	for _, r := range reports {
		id := partitionID{r.Topic, r.Partition}
		t, p := c.partitionOf(broker, &r)
		if _, repeated := s.logs[id]; p == nil || repeated {
			continue
		}
		s.logs[id] = reported{r, c.now}
		if was, ok := before[id]; ok && was.LeaderEpoch == r.LeaderEpoch {
			s.logs[id] = reported{r, was.since}
		}
		if r.Doubtful && len(p.Replicas) > 1 {
			e := editPartition(t.ID, p, c.rules(t))
			e.remove(broker, logsUncertain)
			if change := e.finish(); change != nil {
				changes = append(changes, change)
			}
		}
	}
	c.propose(changes)
}

// compareLogs elects leaders for the partitions in the reports of a broker that have no eligible replica.
func (c *Controller) compareLogs(broker int32, s *session, reports []LogReport) {
	var changes []metadata.Change
	done := map[partitionID]bool{}
	for _, r := range reports {
		id := partitionID{r.Topic, r.Partition}
		t, p := c.partitionOf(broker, &r)
		if p == nil || done[id] || p.Leader >= 0 || p.LeaderEpoch != r.LeaderEpoch || len(p.ISR)+len(p.ELR) > 0 {
			continue
		}
		done[id] = true
		logs := c.reportedLogs(t.ID, p)
		if !c.heardEnough(p, logs, c.now.Sub(s.logs[id].since) >= absentPatience) {
			continue
		}
		e := editPartition(t.ID, p, c.rules(t))
		e.mostComplete = mostComplete(p, logs)
		if change := e.finish(); change != nil {
			changes = append(changes, change)
		}
	}
	if len(changes) > 0 {
		c.note(LogsCompared{Partitions: len(changes)})
	}
	c.propose(changes)
}

// reportedLogs returns the valid reports of the active replicas of a partition without a leader.
func (c *Controller) reportedLogs(topic metadata.UUID, p *metadata.Partition) map[int32]LogReport {
	logs := map[int32]LogReport{}
	for _, id := range p.Replicas {
		if s := c.sessions[id]; s != nil && c.image.Active(id) {
			if r, ok := s.logs[partitionID{topic, p.ID}]; ok && r.LeaderEpoch == p.LeaderEpoch {
				logs[id] = r.LogReport
			}
		}
	}
	return logs
}

// heardEnough reports whether an election need not wait for more reports. It needs one from a replica that was
// eligible. Otherwise it would be an unclean election, which only an operator may decide on.
func (c *Controller) heardEnough(p *metadata.Partition, logs map[int32]LogReport, waited bool) bool {
	enough := false
	for _, id := range p.Replicas {
		_, heard := logs[id]
		_, registered := c.image.Broker(id)
		wasEligible := slices.Contains(p.LastKnownELR, id)
		if !heard && registered && (wasEligible || !waited) {
			return false
		}
		enough = enough || heard && wasEligible
	}
	return enough
}

// mostComplete returns the replica with the most complete of the logs, or -1 if there are none.
//
// A damaged log wins only if it may be the last copy of acknowledged records: it was eligible, no intact log was,
// and it reaches further than all of them. Its partition then stays offline until an operator repairs it. If
// another replica led, the damaged log would be emptied.
func mostComplete(p *metadata.Partition, logs map[int32]LogReport) int32 {
	best, intactEligible := int32(-1), false
	for _, id := range p.Replicas {
		r, heard := logs[id]
		if !heard || r.Damaged {
			continue
		}
		intactEligible = intactEligible || slices.Contains(p.LastKnownELR, id)
		if best < 0 || cmp.Or(cmp.Compare(r.LastEpoch, logs[best].LastEpoch), cmp.Compare(r.End, logs[best].End)) > 0 {
			best = id
		}
	}
	for _, id := range p.LastKnownELR {
		// Damage can hide the newest epoch of a log, so it is ahead if either number is larger.
		if r, heard := logs[id]; heard && !intactEligible && (best < 0 || r.LastEpoch > logs[best].LastEpoch || r.End > logs[best].End) {
			best = id
		}
	}
	return best
}
