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

// Elections among replicas that have crashed. KIP-966 calls this unclean recovery.
//
// # The problem
//
// The power of three nodes fails, and a repair of the file system empties the last segment of one of them. That
// node sees a valid, empty log. If it led, the other two would truncate their logs to match. A node cannot always
// know what it has lost, so after a crash it never leads on its own word. But all replicas may have crashed, and
// one of them has to lead.
//
// # Outline
//
//  1. A broker that registers after a crash leaves the in-sync and the eligible replicas of all its partitions. If
//     it was one of them, the controller keeps it in LastKnownELR. It is also listed as Doubtful if it did not sync
//     before it acknowledged, or if its first heartbeat reports that it has found damage in the log.
//  2. If an in-sync or eligible replica is active, that one leads. The crashed replicas follow it, and copy what
//     they lack. This is the usual case after the crash of one node.
//  3. Otherwise the partition has no leader. Brokers report the ends of their logs of such partitions in each
//     heartbeat. When all replicas that were in sync have reported, the controller elects the most complete log:
//     the one with the newest leader epoch, and among those the longest.
//  4. If some of them stay away for Config.RecoveryTimeout, the most complete of the others leads, provided that
//     one of those was in sync and is not doubtful. This loses records only if they have all lost them without a
//     trace. It counts as an unclean election, so that operators get an alert, and followers keep the records that
//     they have to truncate.
//  5. If all that are back are doubtful, the partition waits. An operator can ask for an unclean election, and
//     unclean.leader.election.enable does so after the timeout.
//
// A partition with one replica has no other log to compare, so that replica leads at once.
//
// # Invariants
//
//   - A report counts only in the leader epoch in which it was made. That epoch has no leader, so the log does not
//     change.
//   - Reports belong to the session of their broker. A restart, which can shorten logs, drops them. A new controller
//     gets them again with the next heartbeats, and begins the timeout again.
//
// # Rejected design
//
// A broker that syncs and finds no trace of damage once counted as complete, so that it could lead without
// waiting for the others. Twice a kind of damage that left no trace then shortened the intact replicas.

// LogReport describes a log that is doubtful, or whose partition has no leader.
type LogReport struct {
	Topic     metadata.UUID
	Partition int32
	// LeaderEpoch is the epoch in which the partition has no leader. It is -1 if the broker knows of a leader.
	LeaderEpoch int32
	LastEpoch   int32 // newest leader epoch in the log, or -1
	End         int64 // the log is durable up to this offset
	Committed   int64 // the broker knows that the records below this offset were committed
	Doubtful    bool  // the broker has found that it may lack records, and has not reported that before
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
	stuck bool      // operators were told that the election waits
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
		s.logs[id] = reported{LogReport: r, since: c.now}
		if was, ok := before[id]; ok && was.LeaderEpoch == r.LeaderEpoch {
			s.logs[id] = reported{r, was.since, was.stuck}
		}
		if r.Doubtful && len(p.Replicas) > 1 {
			e := editPartition(t.ID, p, c.rules(t))
			e.remove(broker, logsDoubtful)
			if change := e.finish(); change != nil {
				changes = append(changes, change)
			}
		}
	}
	c.propose(changes)
}

// compareLogs elects leaders for the partitions in the reports of a broker that have none.
func (c *Controller) compareLogs(broker int32, s *session, reports []LogReport) {
	var changes []metadata.Change
	var stuck ElectionsStuck
	done := map[partitionID]bool{}
	for _, r := range reports {
		id := partitionID{r.Topic, r.Partition}
		t, p := c.partitionOf(broker, &r)
		if p == nil || done[id] || p.Leader >= 0 || p.LeaderEpoch != r.LeaderEpoch {
			continue
		}
		done[id] = true
		own := s.logs[id]
		logs := c.reportedLogs(t.ID, p)
		rules := c.rules(t)
		w := c.witnessesOf(p, logs)
		waited := c.now.Sub(own.since) >= c.cfg.RecoveryTimeout
		e := editPartition(t.ID, p, rules)
		e.mostComplete = mostComplete(p, logs)
		enoughEvidence := waited || w.othersAbsent == 0 || w.sound > 1
		switch {
		case len(logs) == 0:
			continue
		case w.heard > 0 && len(w.absent) == 0 && enoughEvidence:
			// After a recovery of the quorum, the lost replicas no longer count as absent witnesses.
			justRecovered := p.LeaderEpoch == c.image.Generation().FirstEpoch
			onlyDoubtfulSurvivors := justRecovered && w.sound == 0
			e.mayLose = logs[e.mostComplete].End < w.committed || onlyDoubtfulSurvivors
		case !waited:
			continue
		case w.sound > 0 || rules.unclean:
			e.mayLose = true
		default:
			if !own.stuck {
				own.stuck = true
				s.logs[id] = own
				stuck.Partitions = append(stuck.Partitions, metadata.TopicPartition{Topic: t.Name, Partition: p.ID})
				stuck.Absent = append(stuck.Absent, withoutAll(w.absent, stuck.Absent)...)
			}
			continue
		}
		if change := e.finish(); change != nil {
			changes = append(changes, change)
		}
	}
	if len(changes) > 0 {
		c.note(LogsCompared{Partitions: len(changes)})
	}
	if len(stuck.Partitions) > 0 {
		c.note(stuck)
	}
	c.propose(changes)
}

// noteUncleanElections tells operators of the changes that elect a leader that may lack committed records. Call it
// before the changes are applied.
func (c *Controller) noteUncleanElections(changes []metadata.Change) {
	var elections UncleanElections
	for _, change := range changes {
		p, ok := change.(*metadata.PartitionChange)
		if !ok || p.UncleanEpoch <= c.image.Generation().FirstEpoch { // no unclean election in this generation
			continue
		}
		if t, known := c.image.TopicByID(p.Topic); known && t.Partitions[p.ID].UncleanEpoch != p.UncleanEpoch {
			elections.Partitions = append(elections.Partitions, metadata.TopicPartition{Topic: t.Name, Partition: p.ID})
		}
	}
	if len(elections.Partitions) > 0 {
		c.note(elections)
	}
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

// witnesses describes the replicas of a partition without a leader that were in sync. Each of them had all
// committed records.
type witnesses struct {
	heard  int     // they have reported their logs
	sound  int     // they have reported logs of which no loss is known
	absent []int32 // they have not reported, and their brokers are still members of the cluster
	// othersAbsent is the number of absent replicas that were not in sync. They matter only if a single
	// witness has lost more records than they lacked.
	othersAbsent int
	committed    int64 // one of them knows that the records below this offset were committed
}

func (c *Controller) witnessesOf(p *metadata.Partition, logs map[int32]LogReport) (w witnesses) {
	for _, id := range p.LastKnownELR {
		w.committed = max(w.committed, logs[id].Committed)
	}
	for _, id := range p.Replicas {
		r, heard := logs[id]
		_, registered := c.image.Broker(id)
		switch wasInSync := remembers(p, id) || slices.Contains(p.ISR, id); {
		case heard && wasInSync:
			w.heard++
			if !r.Damaged && !slices.Contains(p.Doubtful, id) && r.End >= w.committed {
				w.sound++
			}
		case heard || !registered:
		case wasInSync:
			w.absent = append(w.absent, id)
		default:
			w.othersAbsent++
		}
	}
	return w
}

// mostComplete returns the replica with the most complete of the logs, or -1 if there are none.
//
// The replicas that were in sync are compared first. A newer epoch does not prove that another replica is better:
// it may have led briefly, and a later leader may have committed older records that it never got. So such a
// replica wins only if the best log is a part of its own, or lacks records that it knows to be committed.
//
// A damaged log wins only if it may be the last copy of committed records. Its partition then stays offline until
// an operator repairs it. If another replica led, the damaged log would be emptied.
func mostComplete(p *metadata.Partition, logs map[int32]LogReport) int32 {
	best := int32(-1)
	for _, id := range p.LastKnownELR {
		r, heard := logs[id]
		intact := heard && !r.Damaged
		if intact && (best < 0 || r.ahead(logs[best])) {
			best = id
		}
	}
	intactInSync := best >= 0
	for _, id := range withoutAll(p.Replicas, p.LastKnownELR) {
		r, heard := logs[id]
		if !heard || r.Damaged {
			continue
		}
		b := logs[best]
		mayReplace := !intactInSync || b.LastEpoch < 0 || b.LastEpoch == r.LastEpoch || b.End < r.Committed
		if best < 0 || (r.ahead(b) && mayReplace) {
			best = id
		}
	}
	for _, id := range p.LastKnownELR {
		r, heard := logs[id]
		if !heard || !r.Damaged {
			continue
		}
		// Damage can hide the newest epoch of a log, so it is ahead if either number is larger.
		b := logs[best]
		hasMissingCommits := b.End < min(r.Committed, r.End)
		ahead := r.LastEpoch > b.LastEpoch || r.End > b.End
		mayBeLastCopy := hasMissingCommits || (!intactInSync && ahead)
		if best < 0 || mayBeLastCopy {
			best = id
		}
	}
	return best
}

// ahead reports whether a log has a newer leader epoch than another one, or the same epoch and more records. A log
// without records has no epoch, but may have reached any offset before retention emptied it.
func (r LogReport) ahead(other LogReport) bool {
	byEpoch, byEnd := cmp.Compare(r.LastEpoch, other.LastEpoch), cmp.Compare(r.End, other.End)
	if r.LastEpoch < 0 || other.LastEpoch < 0 {
		return cmp.Or(byEnd, byEpoch) > 0
	}
	return cmp.Or(byEpoch, byEnd) > 0
}
