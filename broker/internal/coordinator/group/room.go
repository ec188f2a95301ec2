package group

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// minReserve is the minimum size of the reserve. minOverdraft is how much of the reserve any group may use, however
	// small the group is.
	minReserve   = 1 << 20
	minOverdraft = 64 << 10
	// A group with up to cheapItems members and offsets is measured every time it grows. Larger groups are measured at
	// most once per measurePause.
	cheapItems   = 1024
	measurePause = time.Second
	// sweepPause is the minimum interval between sweeps, which remeasure all groups.
	sweepPause = 5 * time.Second
	// loadPatience is how long new groups wait for other shards to be loaded.
	loadPatience = 5 * time.Second
)

var errNoRoom = wire.Errorf(kerr.PolicyViolation,
	"this client has used up its share of max.group.bytes: raise the setting, or delete unused groups (the broker's log names the heaviest client)")

// Room divides the memory budget for groups, max.group.bytes, among a broker's clients. All shards on a broker share
// one Room.
//
// Unlike an idle producer ID, a committed offset can't be evicted, because its consumer would skip or repeat records.
// Instead, a client that has used up its share can't create new groups. Its existing groups must keep working, since
// another program at the same address may be to blame. Two rules ensure this:
//
//  1. A group's peak size stays reserved until the group is deleted or expires, so members that left can always
//     return. The reservation is charged to the client that last enlarged it, and is stored in the group's records.
//  2. A group that can't enlarge its reservation may still double in size, for example to add a partition, or a
//     consumer whose predecessor hasn't timed out yet. This overdraft comes from a separate reserve, a quarter the
//     size of the budget.
//
// Groups move with their partition's leadership, and the new leader can't refuse them. Suppose a client could fill
// half the budget on each of three brokers. If two brokers restarted, the third would hold one and a half times its
// budget. Two more rules deal with this:
//
//  3. The budget covers every partition that has a replica on the broker. A broker that leads half of those
//     partitions hands out only half of its budget and reserve. When it takes over a partition, it therefore has room
//     for that partition's groups.
//  4. A client can still end up with more than its share, for example if all its groups are in one partition.
//     Lighter clients aren't penalized for the excess.
//
// A fixed budget per partition would be simpler, but with 50 partitions no group could use more than 1% of
// max.group.bytes.
//
// A Room is safe for concurrent use. Lock order: shard, then Room.
type Room struct {
	// Bytes returns max.group.bytes.
	Bytes func() int
	// Replicas returns how many partitions of `__consumer_offsets` have a replica on this broker, and their replication factor.
	Replicas func() (partitions, factor int)
	// Refused is called when a client's request is refused. heaviest is the client that uses the most memory. Refused
	// must not block.
	Refused func(client, heaviest wire.Client)

	mu              sync.Mutex
	shares, reserve limit.Shares[wire.Client]
	swept           time.Time
}

// account tracks one group's use of the [Room].
type account struct {
	coordinator.Charge
	size     int // last measured size, plus the growth admitted since
	measured time.Time
}

// overdraft returns by how many bytes the group exceeds its reservation. These bytes are drawn from the Room's
// reserve.
func (a account) overdraft() int { return max(a.size-a.Bytes, 0) }

// replace updates the totals when an account changes from old to next. The caller must hold mu.
func (r *Room) replace(old, next account) {
	r.shares.Add(old.Client, -old.Bytes)
	r.reserve.Add(old.Client, -old.overdraft())
	r.shares.Add(next.Client, next.Bytes)
	r.reserve.Add(next.Client, next.overdraft())
}

// budget returns how much of max.group.bytes the broker may hand out while it leads the given number of partitions.
// The result is at least what evenly spread leadership would allow, so a large group still fits on a restarted broker
// that leads only one partition so far.
func (r *Room) budget(led int) int {
	total := r.Bytes()
	partitions, factor := r.Replicas()
	if led >= partitions {
		return total
	}
	return max(total/partitions*led, total/factor)
}

// grow reports whether client may enlarge a group by the given number of bytes, and returns the group's updated
// account. led is the number of partitions that the broker leads.
func (r *Room) grow(a account, client wire.Client, bytes, led int, exists bool) (account, bool) {
	next := a
	next.size += bytes
	if next.size <= a.Bytes {
		return next, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	total := r.budget(led)
	taken := account{Charge: coordinator.Charge{Client: client, Bytes: a.Bytes}}
	r.replace(a, taken) // tentatively move the reservation to this client, whose share must cover the whole group
	pays := r.shares.AllowsDespiteExcess(client, next.size-a.Bytes, total)
	r.replace(taken, a)
	if pays {
		next.Charge = coordinator.Charge{Client: client, Bytes: next.size}
		return next, true
	}
	return next, exists && next.overdraft() <= max(a.Bytes, minOverdraft) &&
		r.reserve.AllowsDespiteExcess(a.Client, next.overdraft()-a.overdraft(), max(total/4, minReserve))
}

// heaviest returns the client that has reserved the most memory.
func (r *Room) heaviest() wire.Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	client, _ := r.shares.Heaviest()
	return client
}

// sweepDue reports whether sweepPause has passed since all groups were last remeasured.
func (r *Room) sweepDue(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := now.Sub(r.swept).Abs() >= sweepPause
	if due {
		r.swept = now
	}
	return due
}

// Admit checks whether the memory that a request would add to a group fits in the client's share, and reserves the
// memory if so. Call it before handling a JoinGroup, SyncGroup, ConsumerGroupHeartbeat or OffsetCommit request.
func (s *Service) Admit(groupID string, client wire.Client, clientID string, request kmsg.Request) *kerr.Error {
	room := s.cfg.Room
	if room == nil {
		return nil
	}
	var refusal *kerr.Error
	var at time.Time
	led := s.shards.Count()
	admit := func(shard *Shard, now time.Time) coordinator.Result {
		refusal = shard.admit(groupID, client, clientID, request, led, now)
		at = now
		return coordinator.Result{}
	}
	var err *kerr.Error
	fail := func(unavailable *kerr.Error) { err = unavailable }
	isNew := false
	s.shards.For(groupID, func(shard *Shard, now time.Time) coordinator.Result {
		isNew = shard.groups[groupID] == nil && new(group).growth(request, clientID, false) > 0
		if isNew {
			return coordinator.Result{}
		}
		return admit(shard, now)
	}, fail)
	if isNew {
		// Groups in shards that are still loading haven't been counted, so the client's usage may look too low. Make the
		// client retry.
		if s.shards.Loading(loadPatience) {
			return kerr.CoordinatorLoadInProgress
		}
		s.shards.For(groupID, admit, fail)
	}
	if refusal != nil && room.sweepDue(at) {
		// Ignore the error: a shard that is still loading will measure its groups anyway.
		_ = s.shards.Each(func(_ int32, shard *Shard, now time.Time) coordinator.Result { return shard.sweep(now) })
		s.shards.For(groupID, admit, fail)
	}
	if err != nil {
		return err
	}
	if refusal != nil {
		room.Refused(client, room.heaviest())
	}
	return refusal
}

func (s *Shard) admit(groupID string, client wire.Client, clientID string, request kmsg.Request, led int, now time.Time) *kerr.Error {
	g, exists := s.groups[groupID]
	if !exists {
		g = &group{id: groupID}
	}
	bytes := g.growth(request, clientID, false)
	if bytes <= 0 {
		return nil
	}
	a := s.accounts[groupID]
	if exists && (g.items() <= cheapItems || now.Sub(a.measured).Abs() >= measurePause) {
		a = s.measure(g, now)
	} else if !exists {
		bytes += g.size() - a.size // add the new group's base size, less what an earlier, failed request already reserved
	}
	next, ok := s.cfg.Room.grow(a, client, bytes, led, exists)
	if !ok && g.growth(request, clientID, true) > 0 {
		return errNoRoom
	}
	if !exists {
		next.measured = now
	}
	s.setAccount(groupID, next)
	return nil
}

// measure recomputes the size in a group's account. If the group's records carry no charge, its current size becomes
// its reservation.
func (s *Shard) measure(g *group, now time.Time) account {
	a := s.accounts[g.id]
	a.size = g.size()
	a.measured = now
	if a.Bytes == 0 {
		a.Bytes = a.size
	}
	s.setAccount(g.id, a)
	return a
}

// sweep remeasures all groups, and closes accounts that were opened for groups that were never created.
func (s *Shard) sweep(now time.Time) coordinator.Result {
	for _, g := range s.groups {
		s.measure(g, now)
	}
	for id, a := range s.accounts {
		if s.groups[id] == nil && now.Sub(a.measured).Abs() >= sweepPause {
			s.setAccount(id, account{})
		}
	}
	return coordinator.Result{}
}

// setAccount replaces the account of a group. The zero value closes it.
func (s *Shard) setAccount(groupID string, a account) {
	room := s.cfg.Room
	if room == nil || s.unloaded {
		return
	}
	room.mu.Lock()
	room.replace(s.accounts[groupID], a)
	room.mu.Unlock()
	s.accounts[groupID] = a
	if a == (account{}) {
		delete(s.accounts, groupID)
	}
}

var _ coordinator.ChargingShard = (*Shard)(nil)

// Charge implements coordinator.ChargingShard.
func (s *Shard) Charge(key []byte) coordinator.Charge { return s.accounts[string(groupOf(key))].Charge }

// replayCharge restores a group's charge from one of its records.
func (s *Shard) replayCharge(r coordinator.Record) {
	id := groupOf(r.Key)
	if a := s.accounts[string(id)]; r.Charge.Bytes > 0 && r.Charge != a.Charge {
		a.Charge = r.Charge
		s.setAccount(string(id), a)
	}
}

// groupOf extracts the group ID from a record key. In every kind of key, the ID follows the version.
func groupOf(key []byte) []byte {
	if len(key) < 4 {
		return nil
	}
	return key[4:min(len(key), 4+int(binary.BigEndian.Uint16(key[2:])))]
}
