package group

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// roomBench sends requests as the handlers do, to a coordinator with a limit.
type roomBench struct {
	*script
	*Service
	limit int
	// replicas is the number of partitions on the broker, each with three replicas. It leads only the first one.
	replicas int
	blamed   wire.Client
}

func newRoomBench(t *testing.T, limit int) *roomBench {
	b := &roomBench{script: newScript(t), limit: limit, replicas: 1}
	b.script.cfg.Room = &Room{Bytes: func() int { return b.limit }, Replicas: func() (int, int) { return b.replicas, 3 },
		Refused: func(_, heaviest wire.Client) { b.blamed = heaviest }}
	b.script.cfg.InitialRebalanceDelay = 0
	b.Service = NewService(b.script.runtime, b.script.cfg, func() int32 { return 1 })
	b.lead()
	return b
}

func clientAt(host byte) wire.Client {
	return wire.Client{Principal: "User:CN=a b", IP: netip.AddrFrom4([4]byte{10, 0, 0, host})}
}

// store commits offsets for a number of partitions, without a member.
func (b *roomBench) store(host byte, group string, partitions int32, metadata string) error {
	r := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t"}}}
	for p := range partitions {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Metadata: &metadata})
	}
	if err := b.Admit(group, clientAt(host), "", r); err != nil {
		return kerr.ErrorForCode(err.Code)
	}
	code := kerr.RequestTimedOut.Code
	b.OffsetCommit(r, func(codes []int16) { code = codes[0] })
	b.drain()
	return kerr.ErrorForCode(code)
}

// fill creates groups until the client is refused, and returns their number.
func (b *roomBench) fill(host byte, prefix string) (groups int) {
	for b.store(host, fmt.Sprintf("%s-%03d", prefix, groups), 1, "") == nil {
		groups++
	}
	return groups
}

// visit lets a consumer join a group, get an assignment and leave.
func (b *roomBench) visit(host byte, group string) error {
	join := &kmsg.JoinGroupRequest{Version: 5, Group: group, ProtocolType: "consumer", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000,
		Protocols: []Protocol{{Name: "range", Metadata: make([]byte, 3000)}}}
	sync := &kmsg.SyncGroupRequest{Version: 3, Group: group}
	for range 2 { // the first request only gets a member id
		if err := b.Admit(group, clientAt(host), "consumer", join); err != nil {
			return err
		}
		b.JoinGroup(join, "consumer", "", func(r *kmsg.JoinGroupResponse) {
			join.MemberID = r.MemberID
			sync.Generation = r.Generation
		})
	}
	sync.MemberID = join.MemberID
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: join.MemberID, MemberAssignment: make([]byte, 2000)}}
	if err := b.Admit(group, clientAt(host), "consumer", sync); err != nil {
		return err
	}
	code := kerr.RequestTimedOut.Code
	b.SyncGroup(sync, func(r *kmsg.SyncGroupResponse) { code = r.ErrorCode })
	b.drain()
	b.LeaveGroup(&kmsg.LeaveGroupRequest{Group: group, MemberID: join.MemberID}, func(*kmsg.LeaveGroupResponse) {})
	b.drain()
	return kerr.ErrorForCode(code)
}

func TestSharesOfGroupsSurviveAFailover(t *testing.T) {
	b := newRoomBench(t, 100*(groupBytes+2*len("a-000")+offsetBytes+len("t")))
	if first, second := b.fill(1, "a"), b.fill(2, "b"); first != 50 || second != 25 {
		t.Errorf("the clients got %d and %d groups, want half of what was free", first, second)
	}
	b.lead()
	first := b.fill(1, "c")
	second := b.fill(2, "d")
	third := b.fill(3, "e")
	if first+second != 0 || third != 12 {
		t.Errorf("after a failover, the clients got %d, %d and %d more groups, want 0, 0 and 12", first, second, third)
	}
	for n := range 50 {
		b.DeleteGroups(&kmsg.DeleteGroupsRequest{Groups: []string{fmt.Sprintf("a-%03d", n)}}, func(*kmsg.DeleteGroupsResponse) {})
	}
	if again := b.fill(1, "f"); again != 31 {
		t.Errorf("after it deleted its groups, the client got %d, want 31", again)
	}
	b.script.runtime.Resign(0)
	if room := b.script.cfg.Room; room.shares.Used()+room.reserve.Used() != 0 {
		t.Error("groups of another coordinator still count")
	}
}

func TestPartitionsBringTheirRoomAlong(t *testing.T) {
	b := newRoomBench(t, 600*(groupBytes+2*len("a-000")+offsetBytes+len("t")))
	b.replicas = 6
	for i, want := range []int{100, 0, 50, 50, 50, 50} { // one partition gets as much as two, which is a third
		if i > 0 {
			b.script.runtime.Lead(int32(i), 1, &memoryLog{})
			b.drain()
		}
		if got := b.fill(1, string(rune('a'+i))); got != want {
			t.Errorf("with %d of 6 partitions, the client got %d more groups, want %d", i+1, got, want)
		}
	}
}

// A broker that leads everything lets a client fill one partition, which then moves to a broker that leads a third.
func TestExcessOfOneClientKeepsNoOtherOut(t *testing.T) {
	b := newRoomBench(t, 600*(groupBytes+2*len("a-000")+offsetBytes+len("t")))
	b.fill(1, "a")
	b.replicas = 3
	b.lead()
	heavy := b.fill(1, "b")
	second := b.fill(2, "c")
	third := b.fill(3, "d")
	if heavy != 0 || second != 50 || third != 25 {
		t.Errorf("the clients got %d, %d and %d groups, want 0, 50 and 25 of 200", heavy, second, third)
	}
	if b.blamed != clientAt(1) {
		t.Errorf("the refusal names %v as the heaviest client", b.blamed)
	}
	if err := b.visit(1, "a-000"); err != nil {
		t.Errorf("a consumer of an existing group: %v", err)
	}
}

func TestExistingGroupsContinueAtTheLimit(t *testing.T) {
	b := newRoomBench(t, 1<<20)
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	must("the first commit", b.store(1, "billing", 1, ""))
	must("the first consumer", b.visit(1, "billing"))
	must("the offsets of a mirror", b.store(1, "mirrored", 1, ""))
	unused := b.fill(1, "unused")
	must("a group that has never had a member", b.visit(1, "mirrored"))
	must("more partitions", b.store(1, "mirrored", 100, ""))
	long := strings.Repeat("m", 4000)
	if b.store(1, "mirrored", 100, long) == nil {
		t.Error("a group has grown by 400 KB")
	}
	// The neighbor uses up the reserve too.
	for _, partitions := range []int32{10, 1} {
		for n := range unused {
			_ = b.store(1, fmt.Sprintf("unused-%03d", n), partitions, long)
		}
	}
	for _, limit := range []int{1 << 20, 1} {
		b.limit = limit
		must("a consumer that returns", b.visit(1, "billing"))
		must("its commit", b.store(1, "billing", 1, "note"))
		must("its next commit", b.store(1, "billing", 1, ""))
		b.lead()
		if b.visit(1, fmt.Sprintf("unused-%03d", unused-1)) == nil {
			t.Error("a failover has refilled the reserve")
		}
	}
}

func TestFailedRequestsGiveTheirRoomBack(t *testing.T) {
	b := newRoomBench(t, 100_000)
	r := &kmsg.OffsetCommitRequest{Topics: []kmsg.OffsetCommitRequestTopic{{Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}}
	for n := 0; b.Admit(fmt.Sprint(n), clientAt(1), "", r) == nil; n++ {
	}
	b.advance(sweepPause)
	if b.fill(1, "a") != 32 {
		t.Error("groups that were never created still count")
	}
}

func TestNewGroupsWaitWhileOthersAreLoaded(t *testing.T) {
	b := newRoomBench(t, 1<<20)
	if err := b.store(1, "old", 1, ""); err != nil {
		t.Fatal(err)
	}
	b.script.runtime.Lead(1, 1, &memoryLog{end: 1, unreadable: true})
	if old, fresh := b.store(1, "old", 2, ""), b.store(1, "new", 1, ""); old != nil || fresh != kerr.CoordinatorLoadInProgress {
		t.Errorf("the old group got %v, and the new one %v", old, fresh)
	}
	b.advance(loadPatience)
	if b.store(1, "new", 1, "") != nil {
		t.Error("a partition that cannot be loaded keeps out new groups")
	}
}

func TestHeadersMakeNoCommitTooLarge(t *testing.T) {
	b := newRoomBench(t, 512<<20)
	if err := b.store(1, "g", 16_000, ""); err != nil {
		t.Fatal(err)
	}
	b.lead()
	if b.shard.accounts["g"].Client != clientAt(1) {
		t.Errorf("the group counts for %v", b.shard.accounts["g"].Client)
	}
}

func TestMembersKeepTheirPlaceInAFullGroup(t *testing.T) {
	b := newRoomBench(t, 1<<20)
	b.shard.cfg.MaxSize = 2
	b.shard.cfg.ConsumerMaxSize = 1
	ids := map[string]string{}
	codes := map[string]int16{}
	join := func(name string, instanceID *string) {
		r := &kmsg.JoinGroupRequest{Version: 3, Group: "g", MemberID: ids[name], InstanceID: instanceID, ProtocolType: "x",
			SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000, Protocols: []Protocol{{Name: "x", Metadata: fmt.Append(nil, len(ids))}}}
		codes[name] = -1
		b.JoinGroup(r, name, "", func(r *kmsg.JoinGroupResponse) {
			ids[name] = r.MemberID
			codes[name] = r.ErrorCode
		})
		b.drain()
	}
	join("old", nil)
	join("static", new("i"))
	join("newcomer", nil) // before the old member has joined the rebalance
	join("old", nil)
	join("restarted", new("i"))
	join("old", nil)
	if codes["old"] != 0 || codes["restarted"] != 0 || codes["newcomer"] != kerr.GroupMaxSizeReached.Code {
		t.Errorf("error codes: %v", codes)
	}

	for _, step := range []struct {
		member string
		epoch  int32
	}{{"first", 0}, {"first", leaveStaticEpoch}, {"second", 0}} {
		r := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "c", MemberID: step.member, MemberEpoch: step.epoch, InstanceID: new("i"),
			SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
		code := int16(-1)
		b.ConsumerGroupHeartbeat(r, "", "", nil, func(r *kmsg.ConsumerGroupHeartbeatResponse) { code = r.ErrorCode })
		b.drain()
		if code != 0 {
			t.Errorf("%v: %v", step, kerr.ErrorForCode(code))
		}
	}
}

func TestSizeCoversAClassicGroupsRecord(t *testing.T) {
	const large = 100_000
	g := newGroup("g")
	g.protocol = "x"
	g.add(&member{id: "a", protocols: []Protocol{{Name: "x", Metadata: make([]byte, large)}}, assignment: make([]byte, large)})
	if held := 2*large + len(groupRecord(g.id, g.value()).Value); g.size() < held {
		t.Errorf("the group counts as %d bytes, but holds %d with its record", g.size(), held)
	}
}
