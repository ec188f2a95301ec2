package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// move reassigns the first partition. A nil target cancels its move.
func (w *healWorld) move(target []int32, rate int64) {
	request := &kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: target}}}}}
	balance.SetThrottle(&request.UnknownTags, rate)
	w.do(Request{Body: request})
}

func (w *healWorld) partition(n int) metadata.Partition {
	topic, _ := w.committed.Topic("t")
	return topic.Partitions[n]
}

func TestMoveKeepsEnoughCopies(t *testing.T) {
	for name, c := range map[string]struct {
		adding, inSync, eligible []int32
		minInSync                metadata.MinInSync
		completes                bool
	}{
		"one copy would remain":             {adding: ids("4"), inSync: ids("1,4")},
		"two copies remain":                 {adding: ids("4"), inSync: ids("1,2,4"), completes: true},
		"writes would stop":                 {adding: ids("4"), inSync: ids("1,2,4"), minInSync: 3},
		"the second copy is restarting":     {adding: ids("4"), inSync: ids("4"), eligible: ids("1")},
		"one of two lost brokers leaves":    {adding: ids("4"), inSync: ids("2,4"), eligible: ids("1,3"), minInSync: 3, completes: true},
		"shrinking would leave one copy":    {inSync: ids("1,2")},
		"shrinking removes an outdated log": {inSync: ids("2"), completes: true},
	} {
		p := &metadata.Partition{Leader: c.inSync[0], Replicas: slices.Concat(c.adding, ids("2,3,1")),
			Adding: c.adding, Removing: ids("1"), ISR: c.inSync, ELR: c.eligible}
		edit := editPartition(metadata.UUID{}, p, partitionRules{elr: true, minInSync: c.minInSync, active: func(int32) bool { return true }})
		edit.finish()
		if edit.next.Moving() == c.completes {
			t.Errorf("%s: %+v", name, edit.next.Partition)
		}
	}
}

func TestEveryWayOutOfAWaitingMoveKeepsTwoCopies(t *testing.T) {
	waiting := func() *healWorld {
		w := newHealWorld(t, "1,2")
		w.dead[2] = true
		w.move(ids("4,2"), 1000)
		w.catchUp()
		w.expect("1,2,4")
		return w
	}
	returned := waiting()
	returned.dead[2] = false
	returned.wait(time.Second)
	returned.catchUp()
	returned.expect("2,4")

	cancelled := waiting()
	cancelled.move(nil, 0)
	cancelled.expect("1,4")

	healed := waiting()
	healed.wait(overdue)
	healed.expect("1,4")
}

func TestMoveOffOneOfTwoUnregisteredBrokers(t *testing.T) {
	w := newHealWorld(t, "1,2,3")
	for _, id := range ids("2,3") {
		w.dead[id] = true
		w.do(Request{Body: &kmsg.UnregisterBrokerRequest{BrokerID: id}})
	}
	w.move(ids("1,4,3"), 0)
	w.catchUp()
	w.expect("1,3,4")
}

func TestCancelAfterANewTarget(t *testing.T) {
	w := newHealWorld(t, "1,2")
	w.move(ids("1,3"), 0)
	w.move(ids("1,4"), 0)
	w.move(nil, 0)
	w.expect("1,2")
}

func TestPartitionsAddedDuringAMoveGetTheTargetFactor(t *testing.T) {
	w := newHealWorld(t, "1,2,3")
	w.move(ids("1,4"), 0)
	w.do(Request{Body: &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}}})
	if added := w.partition(1); len(added.Replicas) != 2 {
		t.Errorf("the new partition has the replicas %v, want two", added.Replicas)
	}
}

func TestHealingSpeedsUpASlowDrainOnce(t *testing.T) {
	w := newHealWorld(t, "1,2,3")
	w.move(ids("1,4,3"), 10)
	w.dead[2] = true
	w.wait(overdue)
	w.expect("1,2,3,4") // at the healing rate
	w.move(ids("1,4,3"), 10)
	w.wait(overdue)
	if rate := w.partition(0).MoveRate; rate != 10 {
		t.Errorf("the operator's later throttle was changed to %d", rate)
	}
}

func TestCancelPostponesAnAutomaticRebalance(t *testing.T) {
	w := newHealWorld(t, "1/1/1/1/1/1/1/1")
	w.spread = Spread{Check: time.Minute, Percent: 10}
	w.failOver()
	cancelAll := func() int {
		topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: "t"}
		for _, p := range w.committed.Partitions() {
			if p.Moving() {
				topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.ID})
			}
		}
		w.do(Request{Body: &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{topic}}})
		return len(topic.Partitions)
	}
	w.wait(w.spread.Check + time.Second)
	if cancelAll() == 0 {
		t.Fatal("the rebalance hasn't begun")
	}
	w.wait(w.spread.Check / 2)
	if moves := cancelAll(); moves > 0 {
		t.Errorf("%d moves began before the next check", moves)
	}
	w.wait(w.spread.Check)
	for range 3 { // six partitions move, two at a time
		w.catchUp()
	}
	w.expectOnce(RebalanceEnded{})
}
