package controller

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/tagged"
)

// This file elects a leader when all candidates have crashed. KIP-966 calls this unclean recovery.
//
// # The problem
//
// Three nodes lose power, and on one of them a file system repair empties the last segment. That node sees a valid,
// empty log. If it became leader, the other two would truncate their logs to match. A node can't always tell what it
// has lost, so after a crash it may not lead until its log has been compared with the other replicas.
//
// # Outline
//
//  1. A broker that registers after a crash is removed from the ISR and the eligible leader replicas (ELR) of all its
//     partitions, and is recorded in LastKnownELR instead. It is also marked Doubtful if it acknowledged records
//     before syncing them, or if its first heartbeat reports damage in the log.
//  2. If an in-sync or eligible replica is active, it becomes leader, and the crashed replicas catch up from it. This
//     is the usual case when a single node crashes.
//  3. Otherwise the partition has no leader, and each broker reports its log end offset in every heartbeat. Once all
//     previously in-sync replicas have reported, the controller elects the most complete log: the one with the newest
//     leader epoch, with ties broken by length.
//  4. If some replicas are still absent after Config.RecoveryTimeout, the most complete of the reported logs wins,
//     provided that at least one of them was in sync and is not doubtful. A record is lost only if it has vanished
//     without a trace from all of these logs. The election still counts as unclean, so operators are alerted and
//     followers save any records that they have to truncate.
//  5. If every replica that has returned is doubtful, the partition stays offline until an operator requests an
//     unclean election. With unclean.leader.election.enable, that happens automatically after the timeout.
//
// If a partition has only one replica, there is nothing to compare, and that replica becomes leader immediately.
//
// # Deleted records
//
// The most complete log may have been out of sync, or may have lost the file that stores its start. It would then
// serve records whose deletion was acknowledged. So the brokers also report their logs' starts. If a replica that was
// in sync has a higher start than the winner, the controller sends that start in its response to the winner's heartbeat.
// It holds the election until the winner reports that it has stored the start.
//
// # Invariants
//
//   - A report is valid only for the leader epoch in which it was made. That epoch has no leader, so the log can't
//     change.
//   - Reports are stored in the broker's session, so a restart, which can shorten logs, discards them. A new
//     controller collects them from the next heartbeats and restarts the timeout.
//
// # Rejected design
//
// It is tempting to let a broker lead right away if it syncs its writes and finds no damage. We tried that, and twice
// ran into damage that left no trace and caused the intact replicas to be truncated.

// LogReport describes a broker's log to the controller. A broker sends one if the log may have lost records, or if
// the partition has no leader.
type LogReport struct {
	Topic     metadata.UUID
	Partition int32
	// LeaderEpoch is the epoch in which the partition has no leader. It is -1 if the broker knows of a leader.
	LeaderEpoch int32
	LastEpoch   int32 // newest leader epoch in the log, or -1
	End         int64 // the log is durable up to this offset
	Committed   int64 // the broker knows that the records below this offset were committed
	Doubtful    bool  // the log may be missing records, and the controller hasn't been told yet
	Damaged     bool  // the log once reached End, but must be repaired before it can be read or lead
}

// LogStart is the offset below which a leaderless partition's records have been deleted. In a heartbeat, it describes the
// broker's log. In a response, it tells the broker to delete those records.
type LogStart struct {
	Topic       metadata.UUID
	Partition   int32
	LeaderEpoch int32 // the epoch in which the partition has no leader
	Offset      int64
}

// These identify the tagged heartbeat fields that hold the lists. They are far above Kafka's own tags.
const (
	logReportsTag = 10_000
	logStartsTag  = 10_010
)

// SetLogReports adds reports to a heartbeat.
func SetLogReports(request *kmsg.BrokerHeartbeatRequest, reports []LogReport, starts ...LogStart) {
	setList(&request.UnknownTags, logReportsTag, reports)
	setList(&request.UnknownTags, logStartsTag, starts)
}

// LogStarts decodes the starts in the tagged fields of a heartbeat or its response.
func LogStarts(tags *kmsg.Tags) ([]LogStart, *kerr.Error) {
	return listOf[LogStart](tags, logStartsTag)
}

// setList encodes a list of fixed-size structs as a tagged field.
func setList[T any](tags *kmsg.Tags, tag uint32, list []T) {
	if len(list) == 0 {
		return
	}
	data, err := binary.Append(nil, binary.BigEndian, list)
	if err != nil {
		panic(err) // encoding fixed-size fields can't fail
	}
	tags.Set(tag, data)
}

// listOf decodes what setList has encoded.
func listOf[T any](tags *kmsg.Tags, tag uint32) ([]T, *kerr.Error) {
	data, _ := tagged.Get(tags, tag)
	if len(data) == 0 {
		return nil, nil
	}
	list := make([]T, len(data)/binary.Size(new(T)))
	if n, err := binary.Decode(data, binary.BigEndian, list); err != nil || n != len(data) {
		return nil, kerr.InvalidRequest
	}
	return list, nil
}

// reported is a LogReport as stored in the broker's session.
type reported struct {
	LogReport
	start int64     // the log's start, or 0 if the broker hasn't reported it
	since time.Time // when the report first arrived in this leader epoch
	stuck bool      // an ElectionsStuck notice has been issued
	told  int       // how often the broker has been told to move its start
}

// mostTold limits how often an election's winner is told to move its start. A broker's disk may fail, and that
// shouldn't keep the partition offline.
const mostTold = 5

// partitionOf returns the partition that r describes, or nil if the broker is not one of its replicas.
func (c *Controller) partitionOf(broker int32, r *LogReport) (*metadata.Topic, *metadata.Partition) {
	t, _ := c.image.TopicByID(r.Topic)
	if p := t.Partition(r.Partition); p != nil && slices.Contains(p.Replicas, broker) {
		return t, p
	}
	return nil, nil
}

// takeReports stores a heartbeat's reports. Replicas that may have lost records become ineligible to lead.
func (c *Controller) takeReports(broker int32, s *session, reports []LogReport, starts []LogStart) {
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
			s.logs[id] = reported{LogReport: r, since: was.since, stuck: was.stuck, told: was.told}
		}
		if r.Doubtful && len(p.Replicas) > 1 {
			e := editPartition(t.ID, p, c.rules(t))
			e.remove(broker, logsDoubtful)
			if change := e.finish(); change != nil {
				changes = append(changes, change)
			}
		}
	}
	for _, start := range starts {
		id := partitionID{start.Topic, start.Partition}
		if r, ok := s.logs[id]; ok {
			r.start = start.Offset
			s.logs[id] = r
		}
	}
	c.propose(changes)
}

// compareLogs tries to elect a leader for each leaderless partition in a broker's reports. It returns the starts that
// the broker must store before it can be elected.
func (c *Controller) compareLogs(broker int32, s *session, reports []LogReport) (starts []LogStart) {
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
			// After a quorum recovery, w.absent is empty only because the lost replicas were dropped without reporting. If all
			// survivors are doubtful, the election must still count as unclean.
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
		winner := logs[e.mostComplete]
		hasDeletedRecords := !e.mayLose && !winner.Damaged && winner.start < w.start
		if hasDeletedRecords && winner.told < mostTold {
			if e.mostComplete == broker {
				own.told++
				s.logs[id] = own
				starts = append(starts, LogStart{Topic: t.ID, Partition: p.ID, LeaderEpoch: p.LeaderEpoch, Offset: w.start})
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
	return starts
}

// noteUncleanElections issues a notice if any of the changes elects a leader that may be missing committed records.
// Call it before applying the changes.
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

// reportedLogs returns the up-to-date reports from a leaderless partition's active replicas, keyed by broker ID.
func (c *Controller) reportedLogs(topic metadata.UUID, p *metadata.Partition) map[int32]reported {
	logs := map[int32]reported{}
	for _, id := range p.Replicas {
		if s := c.sessions[id]; s != nil && c.image.Active(id) {
			if r, ok := s.logs[partitionID{topic, p.ID}]; ok && r.LeaderEpoch == p.LeaderEpoch {
				logs[id] = r
			}
		}
	}
	return logs
}

// witnesses summarizes the replicas that were in sync when a partition lost its leader. At that time, each of them
// held all committed records.
type witnesses struct {
	heard  int     // how many have reported their logs
	sound  int     // how many have reported a log with no known loss
	absent []int32 // brokers that are still registered but haven't reported
	// othersAbsent counts the out-of-sync replicas that haven't reported. They are worth waiting for unless two sound
	// witnesses have reported, because a lone witness may have lost so many records that it is now behind them.
	othersAbsent int
	committed    int64 // highest offset that any witness knows to be committed
	start        int64 // highest start of a witness's log
}

func (c *Controller) witnessesOf(p *metadata.Partition, logs map[int32]reported) (w witnesses) {
	for _, id := range p.LastKnownELR {
		w.start = max(w.start, logs[id].start)
		w.committed = max(w.committed, logs[id].Committed, w.start) // only committed records are ever deleted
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

// mostComplete returns the replica with the most complete log, or -1 if there is no candidate.
//
// Replicas that were in sync take precedence. An out-of-sync replica isn't better just because it has a newer epoch:
// it may have led briefly, after which another leader committed older records that it never received. It wins only if
// the best in-sync log is a prefix of its own, or is missing records that it knows were committed.
//
// A damaged log wins only if it may hold the last copy of committed records, because electing another replica would
// empty it. The partition then stays offline until an operator repairs the log.
func mostComplete(p *metadata.Partition, logs map[int32]reported) int32 {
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
		mayReplace := !intactInSync || r.extends(b) || b.End < r.Committed
		if best < 0 || (r.ahead(b) && mayReplace) {
			best = id
		}
	}
	for _, id := range p.LastKnownELR {
		r, heard := logs[id]
		if !heard || !r.Damaged {
			continue
		}
		// Damage can hide a log's newest epoch, so a damaged log counts as ahead if either its epoch or its end is higher.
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

// extends reports whether r has all records of the other log, and more at the end. A replica that has been cut off may
// have expired records that the others keep. Its longer end isn't worth losing those, which are certainly committed.
func (r reported) extends(other reported) bool {
	if other.LastEpoch < 0 { // the other log is empty
		return other.End < r.End
	}
	return r.LastEpoch == other.LastEpoch && r.start <= other.start && other.End < r.End
}

// ahead reports whether r has a newer leader epoch than other, or the same epoch and a higher end offset. If either
// log is empty, end offsets are compared first: a log that retention has emptied has no epoch, but may be up to date.
func (r reported) ahead(other reported) bool {
	byEpoch, byEnd := cmp.Compare(r.LastEpoch, other.LastEpoch), cmp.Compare(r.End, other.End)
	if r.LastEpoch < 0 || other.LastEpoch < 0 {
		return cmp.Or(byEnd, byEpoch) > 0
	}
	return cmp.Or(byEpoch, byEnd) > 0
}
