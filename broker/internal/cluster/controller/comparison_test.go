package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// crashed is a broker that returns after a crash of all.
type crashed struct {
	id       int32
	shutdown Shutdown
	log      LogReport
}

// TestElectionAfterCrash crashes the three replicas of a partition, and lets some of them return.
func TestElectionAfterCrash(t *testing.T) {
	ten, empty := LogReport{End: 10}, LogReport{LastEpoch: -1}
	torn := LogReport{End: 10, Doubtful: true}
	for _, c := range []struct {
		name    string
		config  map[string]string
		inSync  []int32 // nil for all
		back    []crashed
		leader  int32 // -1 if the partition is stuck
		waits   bool  // for the timeout
		unclean bool
	}{
		{name: "an empty log does not lead", back: []crashed{{1, Crash, empty}, {2, Crash, ten}, {3, Crash, ten}}, leader: 2},
		{name: "nor as the last to return", back: []crashed{{3, Crash, ten}, {2, Crash, ten}, {1, Crash, empty}}, leader: 2},
		{name: "the epoch counts before the offset", back: []crashed{{1, Crash, ten}, {2, Crash, ten}, {3, Crash, LogReport{LastEpoch: 1, End: 9}}}, leader: 3},
		{name: "retention has emptied a log", back: []crashed{{1, Crash, LogReport{End: 5}}, {2, Crash, LogReport{LastEpoch: -1, End: 10}}, {3, Crash, empty}}, leader: 2},
		{name: "all are doubtful", back: []crashed{{1, Crash, torn}, {2, Crash, LogReport{End: 11, Doubtful: true}}, {3, CrashWithoutSync, ten}}, leader: 2},
		{name: "all have lost committed records", back: []crashed{{1, Crash, LogReport{End: 10, Committed: 12}}, {2, Crash, ten}, {3, Crash, ten}}, leader: 1, unclean: true},
		{name: "a clean shutdown needs no comparison", back: []crashed{{1, Crash, ten}, {2, CleanShutdown, ten}}, leader: 2},

		{name: "one stays away", back: []crashed{{1, Crash, empty}, {2, Crash, ten}}, leader: 2, waits: true, unclean: true},
		{name: "one stays away, min.insync.replicas=2", config: map[string]string{"min.insync.replicas": "2"},
			back: []crashed{{2, Crash, empty}, {3, Crash, ten}}, leader: 3, waits: true, unclean: true},
		{name: "one of the others is doubtful", back: []crashed{{1, Crash, LogReport{End: 9, Doubtful: true}}, {2, Crash, ten}}, leader: 2, waits: true, unclean: true},
		{name: "the others have found damage", back: []crashed{{1, Crash, torn}, {2, Crash, LogReport{End: 10, Doubtful: true, Damaged: true}}}, leader: -1},
		{name: "the others did not sync", back: []crashed{{1, CrashWithoutSync, ten}, {2, CrashWithoutSync, ten}}, leader: -1},
		{name: "the others lack what was committed", back: []crashed{{1, Crash, LogReport{End: 2, Committed: 12, Doubtful: true}}, {2, Crash, ten}}, leader: -1},
		{name: "the topic allows unclean elections", config: map[string]string{"unclean.leader.election.enable": "true"},
			back: []crashed{{1, CrashWithoutSync, empty}, {2, CrashWithoutSync, ten}}, leader: 2, waits: true, unclean: true},

		{name: "the absent one was not in sync", inSync: []int32{1, 2}, back: []crashed{{1, Crash, empty}, {2, Crash, ten}}, leader: 2},
		{name: "a single witness waits for the others", inSync: []int32{1}, back: []crashed{{1, Crash, ten}}, leader: 1, waits: true},
		{name: "only replicas that were not in sync return", inSync: []int32{1}, back: []crashed{{2, Crash, ten}, {3, Crash, ten}}, leader: -1},
		{name: "a single witness has lost more than the others lacked", inSync: []int32{1},
			back: []crashed{{1, Crash, empty}, {2, Crash, LogReport{End: 8}}, {3, Crash, ten}}, leader: 3},
		{name: "a former leader has a newer epoch, but not all committed records", inSync: []int32{1},
			back: []crashed{{1, Crash, LogReport{End: 12}}, {2, Crash, LogReport{LastEpoch: 1, End: 11, Committed: 10}}, {3, Crash, ten}}, leader: 1},
		{name: "an intact log wins over a damaged one of the same length", inSync: []int32{1},
			back: []crashed{{1, Crash, LogReport{End: 10, Doubtful: true, Damaged: true}}, {2, Crash, ten}, {3, Crash, empty}}, leader: 2},
		{name: "a damaged log is longer than all others", inSync: []int32{1},
			back: []crashed{{1, Crash, LogReport{End: 11, Doubtful: true, Damaged: true}}, {2, Crash, ten}, {3, Crash, empty}}, leader: 1},
		{name: "a damaged log has the last copy", inSync: []int32{1, 2},
			back: []crashed{{1, Crash, empty}, {2, Crash, LogReport{End: 10, Committed: 10, Doubtful: true, Damaged: true}}, {3, Crash, empty}}, leader: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := crashedCluster(t, c.config, c.inSync)
			for _, b := range c.back {
				w.returns(b)
			}
			var notices []Notice
			// An absent broker counts as the leader until its session ends.
			leads := func(b crashed) bool { return b.id == w.partition().Leader }
			for w.now.Sub(start) < 2*time.Minute && !slices.ContainsFunc(c.back, leads) {
				w.now = w.now.Add(time.Second)
				w.step(Tick{})
				for i := range c.back {
					notices = append(notices, w.reports(c.back[i]).Notices...)
					c.back[i].log.Doubtful = false // a broker reports that once
				}
			}
			if waited := w.now.Sub(start); c.leader >= 0 && (waited >= time.Minute) != c.waits {
				t.Errorf("the election took %v", waited)
			}
			p := w.partition()
			if p.Leader != c.leader || (p.UncleanEpoch == p.LeaderEpoch) != c.unclean {
				t.Errorf("the partition is %+v, want leader %d, unclean %v", *p, c.leader, c.unclean)
			}
			if told := slices.ContainsFunc(notices, is[UncleanElections]); told != c.unclean {
				t.Errorf("notices: %+v", notices)
			}
			if told := slices.ContainsFunc(notices, is[ElectionsStuck]); told != (c.leader < 0) {
				t.Errorf("notices: %+v", notices)
			}
		})
	}
}

func is[T Notice](n Notice) bool {
	_, ok := n.(T)
	return ok
}

// crashedCluster returns a new controller of three brokers that have just crashed. They have the topic t.
func crashedCluster(t *testing.T, config map[string]string, inSync []int32) *world {
	w := newWorld(t)
	w.quiet = true
	w.step(BecameLeader{Epoch: 1, Image: w.committed, ClusterID: w.uuid()})
	for id := int32(1); id <= 3; id++ {
		w.returns(crashed{id: id})
		w.reports(crashed{id: id})
	}
	topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2, 3}}}}
	for name, value := range config {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	w.ask(1, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}})
	w.commitQueued()
	if inSync != nil {
		created, _ := w.committed.Topic("t")
		var asked kmsg.AlterPartitionRequestTopicPartition
		for _, id := range inSync {
			asked.NewEpochISR = append(asked.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: -1})
		}
		w.ask(1, &kmsg.AlterPartitionRequest{BrokerID: 1, Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: created.ID,
			Partitions: []kmsg.AlterPartitionRequestTopicPartition{asked}}}})
		w.commitQueued()
	}
	w.restart()
	w.step(BecameLeader{Epoch: 2, Image: w.committed})
	w.commitQueued()
	return w
}

func (w *world) commitQueued() {
	if len(w.queue) > 0 {
		w.commit(len(w.queue))
	}
}

func (w *world) partition() *metadata.Partition {
	t, _ := w.committed.Topic("t")
	return &t.Partitions[0]
}

// returns registers a broker with the directory that it had before.
func (w *world) returns(b crashed) {
	r := RegistrationRequest(&metadata.Broker{ID: b.id, Incarnation: w.uuid(), Directory: metadata.UUID{byte(b.id)}})
	if before, known := w.committed.Broker(b.id); known {
		r.PreviousBrokerEpoch = before.Epoch
	}
	SetShutdown(r, b.shutdown)
	w.ask(1, r)
	w.commitQueued()
}

// reports sends a heartbeat with the log of a broker.
func (w *world) reports(b crashed) Effects { return w.reportsStart(b, 0) }

// reportsStart is like reports, for a log that starts at the given offset.
func (w *world) reportsStart(b crashed, start int64) Effects {
	registered, _ := w.committed.Broker(b.id)
	r := &kmsg.BrokerHeartbeatRequest{BrokerID: b.id, BrokerEpoch: registered.Epoch, CurrentMetadataOffset: w.offset}
	if t, created := w.committed.Topic("t"); created {
		b.log.Topic = t.ID
		b.log.LeaderEpoch = t.Partitions[0].LeaderEpoch
		SetLogReports(r, []LogReport{b.log}, LogStart{Topic: t.ID, Offset: start})
	}
	defer w.commitQueued()
	return w.ask(1, r)
}

// Brokers 1 and 2 have deleted the records before 5, and return damaged. Broker 3 was out of sync, but has all records.
func TestWinnerInheritsStartBeforeItIsElected(t *testing.T) {
	for name, obeys := range map[string]bool{"it stores the start": true, "it never does": false} {
		t.Run(name, func(t *testing.T) {
			w := crashedCluster(t, nil, []int32{1, 2})
			damaged := LogReport{End: 10, Doubtful: true, Damaged: true}
			winner := crashed{3, Crash, LogReport{End: 10}}
			for _, b := range []crashed{{1, Crash, damaged}, {2, Crash, damaged}, winner} {
				w.returns(b)
			}
			for range 2 {
				w.reportsStart(crashed{1, Crash, damaged}, 5)
				w.reportsStart(crashed{2, Crash, damaged}, 5)
				w.reports(winner)
			}
			if p := w.partition(); p.Leader >= 0 {
				t.Fatalf("broker %d was elected with the deleted records", p.Leader)
			}
			if obeys {
				w.reportsStart(winner, 5)
			} else {
				for range mostTold {
					w.reports(winner)
				}
			}
			if p := w.partition(); p.Leader != 3 || p.UncleanEpoch == p.LeaderEpoch {
				t.Errorf("the partition is %+v, want a clean election of broker 3", *p)
			}
		})
	}
}

// Broker 3 was out of sync, and has three more records than the others, which nobody knows to be committed.
func TestLongerLogWinsOnlyIfItHasTheOldestRecords(t *testing.T) {
	for start, want := range map[int64]int32{0: 3, 5: 1} {
		w := crashedCluster(t, nil, []int32{1, 2})
		inSync := LogReport{End: 10, Committed: 10}
		longer := crashed{3, Crash, LogReport{End: 13, Committed: 10}}
		for _, b := range []crashed{longer, {1, Crash, inSync}, {2, Crash, inSync}} {
			w.returns(b)
		}
		w.reportsStart(longer, start)
		w.reports(crashed{1, Crash, inSync})
		w.reports(crashed{2, Crash, inSync})
		if p := w.partition(); p.Leader != want {
			t.Errorf("if the longer log starts at %d, the partition is %+v, want the leader %d", start, *p, want)
		}
	}
}
