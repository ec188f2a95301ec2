package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

const (
	healAfter     = time.Minute
	overdue       = healAfter + 15*time.Second // includes the session of a broker that has just died
	partitionSize = 100
)

// healWorld has four brokers and the topic "t". The controller moves two partitions at a time.
type healWorld struct {
	*world
	dead     map[int32]bool
	capacity int64 // of each broker's disk
	notices  []Notice
}

func newHealWorld(t *testing.T, assignment string) *healWorld {
	w := &healWorld{world: newWorld(t), dead: map[int32]bool{}, capacity: 1 << 30}
	w.quiet = true
	w.healAfter = healAfter
	w.failOver()
	for id := int32(1); id <= 4; id++ {
		w.do(Request{Body: RegistrationRequest(&metadata.Broker{ID: id, Incarnation: metadata.UUID{1}})})
	}
	w.wait(time.Second)
	w.do(Request{Body: &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{parseTopic("t assign=" + assignment)}}})
	return w
}

func (w *healWorld) do(e Event) {
	w.notices = append(w.notices, w.step(e).Notices...)
	if len(w.queue) > 0 {
		w.commit(len(w.queue))
	}
}

func (w *healWorld) failOver() {
	w.restart()
	w.do(BecameLeader{Epoch: 1, Image: w.committed, ClusterID: w.uuid()})
}

// wait lets time pass while the live brokers send heartbeats. Only in-sync replicas take up disk space.
func (w *healWorld) wait(d time.Duration) {
	for range d / time.Second {
		w.now = w.now.Add(time.Second)
		for _, b := range w.committed.Brokers() {
			if w.dead[b.ID] {
				continue
			}
			usage := DiskUsage{Free: w.capacity}
			for t, p := range w.committed.Partitions() {
				if slices.Contains(p.ISR, b.ID) {
					usage.Logs = append(usage.Logs, LogSize{t.ID, p.ID, partitionSize})
					usage.Free -= partitionSize
				}
			}
			beat := &kmsg.BrokerHeartbeatRequest{BrokerID: b.ID, BrokerEpoch: b.Epoch, CurrentMetadataOffset: w.offset}
			SetDiskUsage(beat, usage)
			w.do(Request{Body: beat})
		}
		w.do(Tick{})
	}
}

// catchUp brings all live replicas in sync.
func (w *healWorld) catchUp() {
	for t, p := range w.committed.Partitions() {
		asked := kmsg.AlterPartitionRequestTopicPartition{Partition: p.ID, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch}
		for _, id := range p.Replicas {
			if !w.dead[id] {
				asked.NewEpochISR = append(asked.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: -1})
			}
		}
		if leader, ok := w.committed.Broker(p.Leader); ok {
			w.do(Request{Body: &kmsg.AlterPartitionRequest{BrokerID: leader.ID, BrokerEpoch: leader.Epoch,
				Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: t.ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{asked}}}}})
		}
	}
	w.wait(2 * time.Second)
}

// expect checks each partition's replicas, and that exactly the moving partitions are throttled.
func (w *healWorld) expect(replicas ...string) {
	w.t.Helper()
	for _, p := range w.committed.Partitions() {
		if !slices.Equal(slices.Sorted(slices.Values(p.Replicas)), ids(replicas[p.ID])) || p.Moving() != (p.MoveRate == 1000) {
			w.t.Fatalf("%+v, want the replicas %s", *p, replicas[p.ID])
		}
	}
}

func (w *healWorld) expectOnce(want Notice) {
	w.t.Helper()
	if first := slices.Index(w.notices, want); first < 0 || slices.Contains(w.notices[first+1:], want) {
		w.t.Fatalf("the notices are %+v, want %+v once", w.notices, want)
	}
}

// startHealing returns a cluster in which two of broker 3's three replicas are moving to broker 4.
func startHealing(t *testing.T) *healWorld {
	w := newHealWorld(t, "1,2,3/2,3,1/3,1,2")
	w.dead[3] = true
	w.wait(healAfter)
	w.expect("1,2,3", "1,2,3", "1,2,3")
	w.wait(overdue)
	w.expect("1,2,3,4", "1,2,3,4", "1,2,3")
	return w
}

func TestHealingReplacesADeadBroker(t *testing.T) {
	w := startHealing(t)
	w.catchUp()
	w.expect("1,2,4", "1,2,4", "1,2,3,4")
	w.catchUp()
	w.expect("1,2,4", "1,2,4", "1,2,4")
	w.expectOnce(Healed{3})
}

func TestHealingSurvivesAFailover(t *testing.T) {
	w := startHealing(t)
	w.failOver()
	w.catchUp()
	w.wait(overdue)
	w.expect("1,2,4", "1,2,4", "1,2,3,4")
}

func TestHealingStopsWhenTheBrokerReturns(t *testing.T) {
	w := startHealing(t)
	w.dead[3] = false
	w.wait(time.Second)
	w.catchUp()
	w.dead[3] = true // the time starts again
	w.wait(healAfter)
	w.expect("1,2,4", "1,2,4", "1,2,3")
}

func TestHealingSurvivesTheDeathOfItsDestination(t *testing.T) {
	w := startHealing(t)
	w.dead[4] = true
	w.wait(overdue)
	w.expect("1,2,3,4", "1,2,3,4", "1,2,3")
	w.expectOnce(HealingBlocked{3, severalAway})
	w.dead[3] = false
	w.wait(2 * time.Second)
	w.expect("1,2,3", "1,2,3", "1,2,3")
}

func TestHealingWaitsWhileSeveralBrokersAreAway(t *testing.T) {
	w := newHealWorld(t, "1,2/1,3")
	w.dead = map[int32]bool{2: true, 3: true}
	w.wait(overdue)
	w.expect("1,2", "1,3")
}

func TestHealingIgnoresADeadBrokerWithoutReplicas(t *testing.T) {
	w := newHealWorld(t, "1,2")
	w.dead = map[int32]bool{2: true, 3: true}
	w.wait(overdue)
	w.expect("1,2,4")
}

func TestHealingReplacesAnUnregisteredBroker(t *testing.T) {
	w := newHealWorld(t, "1,2,3")
	w.dead[3] = true
	w.do(Request{Body: &kmsg.UnregisterBrokerRequest{BrokerID: 3}})
	w.wait(overdue)
	w.catchUp()
	w.expect("1,2,4")
}

func TestHealingCancelsAMoveThatKeepsOnlyTheDeadBroker(t *testing.T) {
	w := newHealWorld(t, "1,2,3")
	w.dead[3] = true
	w.catchUp() // broker 3 falls out of sync, but isn't fenced yet
	w.do(Request{Body: &kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: ids("3")}}}}}})
	if topic, _ := w.committed.Topic("t"); !topic.Partitions[0].Moving() {
		t.Fatalf("the move isn't waiting: %+v", topic.Partitions[0])
	}
	w.wait(overdue)
	w.catchUp()
	w.expect("1,2,4")
}

func TestHealingNeedsALeader(t *testing.T) {
	w := newHealWorld(t, "3")
	w.dead[3] = true
	w.wait(overdue)
	w.expect("3")
	w.expectOnce(HealingBlocked{3, noLeader})
}

func TestHealingNeedsDiskSpace(t *testing.T) {
	w := newHealWorld(t, "1,2,3/1,2,3")
	w.capacity = 2*partitionSize + 10 // two partitions would fit, but leave less than a tenth free
	w.dead[3] = true
	w.wait(overdue)
	w.expect("1,2,3,4", "1,2,3")
	w.catchUp()
	w.expect("1,2,4", "1,2,3")
	w.expectOnce(HealingBlocked{3, noRoom})
	w.capacity = 3 * partitionSize
	w.wait(2 * time.Second)
	w.expect("1,2,4", "1,2,3,4")
}

// A partition is moving from broker 1 to brokers 2 and 3, and has lost its leader.
func TestCancelKeepsTheLastGoodCopy(t *testing.T) {
	for name, c := range map[string]struct {
		eligible, crashed []int32
		refused           bool
	}{
		"only a new replica is eligible":     {eligible: ids("2"), refused: true},
		"the original replica has crashed":   {eligible: ids("2"), crashed: ids("1"), refused: true},
		"the logs have yet to be compared":   {crashed: ids("1,2"), refused: true},
		"the original replica is eligible":   {eligible: ids("1,2")},
		"no new replica has ever been whole": {crashed: ids("1")},
	} {
		p := &metadata.Partition{Leader: -1, Replicas: ids("2,3,1"), Adding: ids("2,3"), Removing: ids("1"), ELR: c.eligible, LastKnownELR: c.crashed}
		rules := partitionRules{elr: true, active: func(int32) bool { return false }}
		if _, refusal := cancel(p, editPartition(metadata.UUID{}, p, rules)); (refusal != nil) != c.refused {
			t.Errorf("%s: the refusal is %v", name, refusal)
		}
	}
}
