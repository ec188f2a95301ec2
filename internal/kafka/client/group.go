package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
)

// ErrOtherProtocol means that a group has refused a member, because the others have another [GroupConfig.Protocol].
var ErrOtherProtocol = errors.New("its members use another protocol")

// errNotStored explains UNKNOWN_SERVER_ERROR in a SyncGroup response. Brokers have no error code for this case.
var errNotStored = errors.New("the coordinator could not store the assignment, most likely because the group's record " +
	"exceeds 1 MiB: run fewer processes, with more workers each")

// GroupConfig configures a consumer group member that uses the classic protocol. The caller controls the assignment:
// each member sends user data when it joins, and the leader's Assign function computes the assignment from that data.
//
// If Assign or Assigned fails, the member joins again, unless the error is a permanent one from the cluster. To give up
// instead, cancel the context of [Group.Run].
type GroupConfig struct {
	// Group is the name of the group. It is required.
	Group string
	// InstanceID makes the member static (KIP-345).
	InstanceID string
	// Protocol is the assignor's name. It must be the same for all members of a group.
	Protocol string
	// Topics is the subscription, as displayed by admin tools.
	Topics []string
	// SessionTimeout is the time without a heartbeat after which the group removes the member. RebalanceTimeout
	// is how long the group waits for members to join again. The defaults are 10 s and 60 s.
	SessionTimeout, RebalanceTimeout time.Duration

	// Joining, if set, is called once the group has admitted this member under a new ID (KIP-394), possibly while the
	// join is still waiting for other members. It is the place to remove dead members. Removing them any earlier could
	// leave the group empty, which would delay the next rebalance by group.initial.rebalance.delay.ms.
	Joining func(ctx context.Context, member string)
	// UserData returns the data that this member sends to the leader's Assign function. It is called before every join.
	UserData func() []byte
	// Assign is called on the leader with all members, ordered by id. Heartbeats continue, so it can take up to
	// RebalanceTimeout.
	Assign func(ctx context.Context, members []Member) ([]Assignment, error)
	// Assigned is called with each new assignment for this member, while heartbeats continue. It returns true to rejoin
	// immediately, for example after giving up a task.
	Assigned func(userData []byte) (rejoin bool, err error)
	// Lost is called when the group has removed this member, or has rebalanced without it. Other members may own
	// its partitions now, and its commits are rejected.
	Lost func(err error)
}

// Member is a member as the leader sees it.
type Member struct {
	ID       string
	UserData []byte
}

// Assignment is the assignment of one member.
type Assignment struct {
	Member string
	// Partitions are shown by tools. UserData is sent to the member.
	Partitions map[string][]int32
	UserData   []byte
}

// Group is a member of a consumer group. Its methods are safe for concurrent use.
type Group struct {
	client *Client
	cfg    GroupConfig
	rejoin chan struct{}

	// wasAssigned is set once the member has received an assignment. Only Run's goroutine uses it.
	wasAssigned bool

	mu         sync.Mutex
	changed    *sync.Cond
	member     string
	generation int32
	stable     bool  // has an assignment, so commits are accepted
	ended      error // non-nil once Run has returned or Leave has been called
}

// NewGroup returns a member that hasn't joined yet. A client supports only one member at a time, because a join
// request blocks its connection until all members have joined.
func (c *Client) NewGroup(cfg GroupConfig) *Group {
	cfg.SessionTimeout = cmp.Or(cfg.SessionTimeout, 10*time.Second)
	cfg.RebalanceTimeout = cmp.Or(cfg.RebalanceTimeout, time.Minute)
	g := &Group{client: c, cfg: cfg, rejoin: make(chan struct{}, 1), generation: -1}
	g.changed = sync.NewCond(&g.mu)
	return g
}

// MemberID returns the ID that the group has given to this member, or "" if it has none.
func (g *Group) MemberID() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.member
}

// Rejoin requests a new assignment, for example because topics have changed.
func (g *Group) Rejoin() {
	wake.Up(g.rejoin)
}

// errRejoin ends a generation because the group is rebalancing.
var errRejoin = errors.New("the group is rebalancing")

// Run joins the group and maintains the membership until ctx is done or a fatal error occurs, and returns the reason.
// It doesn't leave the group; call [Group.Leave] for that.
func (g *Group) Run(ctx context.Context) error {
	err := g.run(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = cmp.Or(g.ended, err)
	g.changed.Broadcast()
	return err
}

func (g *Group) run(ctx context.Context) error {
	if err := checkGroup(ctx, g.cfg.Group); err != nil {
		return err
	}
	for try := 0; ; {
		err := g.generationOnce(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		switch {
		case err == nil, errors.Is(err, errRejoin):
			try = 0
			continue
		case errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.IllegalGeneration):
			g.lose(fmt.Errorf("%w: %w", ErrFenced, err))
		case errors.Is(err, kerr.RebalanceInProgress):
			continue
		case errors.Is(err, kerr.InconsistentGroupProtocol):
			return fmt.Errorf("client: group %q: %w: %w", g.cfg.Group, ErrOtherProtocol, err)
		case errors.Is(err, errNotStored) && !g.wasAssigned:
			// All members receive this error, but only the newcomers give up. The group then fits into its record again.
			return fmt.Errorf("client: group %q: %w", g.cfg.Group, err)
		case errors.Is(err, errNotStored), passes(err):
			g.client.log.Warn().Err(err).Str("group", g.cfg.Group).Msg("group: cannot join, trying again")
		case errors.Is(err, kerr.FencedInstanceID):
			err = fmt.Errorf("%w: another process has the instance id %q: %w", ErrFenced, g.cfg.InstanceID, err)
			g.lose(err)
			return err
		default:
			return fmt.Errorf("client: group %q: %w", g.cfg.Group, err)
		}
		try++
		if !g.client.sleep(ctx, backoff(try)) {
			return cmp.Or(ctx.Err(), ErrClosed)
		}
	}
}

// lose ends the membership and calls Lost.
func (g *Group) lose(err error) {
	g.mu.Lock()
	g.member = ""
	g.generation = -1
	g.stable = false
	g.changed.Broadcast()
	g.mu.Unlock()
	g.cfg.Lost(err)
}

// generationOnce joins the group, receives an assignment and waits for the generation to end. It returns the reason
// it ended.
func (g *Group) generationOnce(ctx context.Context) error {
	g.setStable(false)
	select { // this join satisfies any pending Rejoin
	case <-g.rejoin:
	default:
	}
	join, err := g.join(ctx)
	if err != nil {
		return err
	}
	if !g.enter(join) {
		return errRejoin
	}
	joined := time.Now()
	userData, err := g.sync(ctx, join)
	if errors.Is(err, kerr.UnknownMemberID) {
		return fmt.Errorf("removed after waiting %v for the assignment: check whether the cluster is slow, "+
			"because each heartbeat must arrive within SessionTimeout (%v) and the assignment within %v: %w",
			time.Since(joined).Round(time.Millisecond), g.cfg.SessionTimeout, g.cfg.RebalanceTimeout, err)
	}
	if err != nil {
		return err
	}
	g.setStable(true)
	g.wasAssigned = true

	// Heartbeats continue while the app applies the assignment, because closing tasks takes time.
	beat, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- g.heartbeat(beat) }()
	again, err := g.cfg.Assigned(userData)
	switch {
	case err != nil:
	case again:
		err = errRejoin
	default:
		select {
		case err = <-ended:
			stop()
			return err
		case <-g.rejoin:
			err = errRejoin
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	stop()
	if beatErr := <-ended; errors.Is(beatErr, kerr.UnknownMemberID) {
		return beatErr
	}
	return err
}

// enter adopts the generation from a join response. If the member has missed a generation, enter calls Lost and
// returns false.
//
// A static member stays in the group even if it fails to rejoin within the rebalance timeout. The leader then sees
// stale user data, which omits the member's latest partitions, and may assign those partitions to someone else. If
// the static member kept them, both could commit in the new generation. So it gives up everything and rejoins with
// fresh user data.
func (g *Group) enter(join *kmsg.JoinGroupResponse) bool {
	g.mu.Lock()
	last := g.generation
	missed := last >= 0 && join.Generation > last+1
	g.member = join.MemberID
	g.generation = join.Generation
	if missed {
		g.generation = -1
		g.changed.Broadcast()
	}
	g.mu.Unlock()
	if missed {
		g.cfg.Lost(fmt.Errorf("%w: it has missed the rebalances between generations %d and %d", ErrFenced, last, join.Generation))
	}
	return !missed
}

func (g *Group) setStable(stable bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stable = stable
	g.changed.Broadcast()
}

func (g *Group) instance() *string {
	if g.cfg.InstanceID == "" {
		return nil
	}
	return &g.cfg.InstanceID
}

func (g *Group) join(ctx context.Context) (*kmsg.JoinGroupResponse, error) {
	metadata := kmsg.NewConsumerMemberMetadata()
	metadata.Version = 1
	metadata.Topics = slices.Sorted(slices.Values(g.cfg.Topics))
	metadata.UserData = g.cfg.UserData()
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name = g.cfg.Protocol
	protocol.Metadata = metadata.AppendTo(nil)
	var announcing sync.WaitGroup
	defer announcing.Wait()
	answered := make(chan struct{})
	defer close(answered)
	for {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Group = g.cfg.Group
		req.InstanceID = g.instance()
		req.SessionTimeoutMillis = int32(g.cfg.SessionTimeout.Milliseconds())
		req.RebalanceTimeoutMillis = int32(g.cfg.RebalanceTimeout.Milliseconds())
		req.ProtocolType = "consumer"
		req.Protocols = append(req.Protocols, protocol)
		req.MemberID = g.MemberID()
		resp, err := g.client.call(ctx, g.client.kgo, req)
		if errors.Is(err, kerr.MemberIDRequired) {
			g.mu.Lock()
			g.member = resp.MemberID
			g.mu.Unlock()
			if g.cfg.Joining != nil {
				announcing.Go(func() { g.announce(ctx, resp.MemberID, answered) })
			}
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("join: %w", err)
		}
		return resp, nil
	}
}

// announce calls Joining as soon as the group lists the member or has answered its join.
func (g *Group) announce(ctx context.Context, member string, answered <-chan struct{}) {
	polls := pause.Backoff{First: 2 * time.Millisecond, Longest: time.Second}
	for wait, admitted := polls.First, false; !admitted; wait = polls.Next(wait) {
		select {
		case <-answered:
			admitted = true
		case <-time.After(wait):
			d, err := g.client.DescribeGroup(ctx, g.cfg.Group)
			admitted = err == nil && slices.ContainsFunc(d.Members, func(m GroupMember) bool { return m.ID == member })
		}
	}
	if ctx.Err() == nil {
		g.cfg.Joining(ctx, member)
	}
}

// sync returns this member's assignment. On the leader, it first computes and sends every member's assignment.
func (g *Group) sync(ctx context.Context, join *kmsg.JoinGroupResponse) ([]byte, error) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group = g.cfg.Group
	req.InstanceID = g.instance()
	req.Generation = join.Generation
	req.MemberID = join.MemberID
	req.ProtocolType = kmsg.StringPtr("consumer")
	req.Protocol = kmsg.StringPtr(g.cfg.Protocol)
	if join.LeaderID == join.MemberID && !join.SkipAssignment {
		assignments, err := g.lead(ctx, join.Members)
		if err != nil {
			return nil, err
		}
		req.GroupAssignment = assignments
	}
	resp, err := req.RequestWith(ctx, g.client.kgo)
	if err != nil {
		return nil, fmt.Errorf("sync: %w", g.client.closedOr(err))
	}
	err = codeError(resp.ErrorCode)
	if errors.Is(err, kerr.UnknownServerError) {
		return nil, fmt.Errorf("sync: %w: %w", errNotStored, err)
	}
	if err != nil {
		return nil, fmt.Errorf("sync: %w", err)
	}
	assignment := kmsg.NewConsumerMemberAssignment()
	if len(resp.MemberAssignment) > 0 {
		if err := assignment.ReadFrom(resp.MemberAssignment); err != nil {
			return nil, fmt.Errorf("sync: assignment: %w", err)
		}
	}
	return assignment.UserData, nil
}

// lead computes every member's assignment. It runs only on the group leader.
func (g *Group) lead(ctx context.Context, joined []kmsg.JoinGroupResponseMember) ([]kmsg.SyncGroupRequestGroupAssignment, error) {
	members := make([]Member, 0, len(joined))
	for i := range joined {
		metadata := kmsg.NewConsumerMemberMetadata()
		if err := metadata.ReadFrom(joined[i].ProtocolMetadata); err != nil {
			return nil, fmt.Errorf("metadata of member %q: %w", joined[i].MemberID, err)
		}
		members = append(members, Member{ID: joined[i].MemberID, UserData: metadata.UserData})
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	assignments, err := g.assign(ctx, members)
	if err != nil {
		return nil, fmt.Errorf("assign: %w", err)
	}
	out := make([]kmsg.SyncGroupRequestGroupAssignment, 0, len(assignments))
	for _, a := range assignments {
		ka := kmsg.NewConsumerMemberAssignment()
		ka.Version = 1
		ka.UserData = a.UserData
		for _, topic := range slices.Sorted(maps.Keys(a.Partitions)) {
			t := kmsg.NewConsumerMemberAssignmentTopic()
			t.Topic = topic
			t.Partitions = slices.Sorted(slices.Values(a.Partitions[topic]))
			ka.Topics = append(ka.Topics, t)
		}
		sa := kmsg.NewSyncGroupRequestGroupAssignment()
		sa.MemberID = a.Member
		sa.MemberAssignment = ka.AppendTo(nil)
		out = append(out, sa)
	}
	return out, nil
}

// assign calls Assign and sends heartbeats meanwhile. On a slow cluster, Assign's requests can outlast the session.
func (g *Group) assign(ctx context.Context, members []Member) ([]Assignment, error) {
	stop := background.Go(ctx, func(beat context.Context) {
		// Keep sending heartbeats even if another rebalance starts, or the session would expire. Errors can be ignored here,
		// because SyncGroup will report them.
		for errors.Is(g.heartbeat(beat), errRejoin) {
		}
	})
	defer stop()
	return g.cfg.Assign(ctx, members)
}

// heartbeatInterval is much shorter than the session timeout requires, because heartbeats are how members learn of a
// rebalance. A task that is moving has no owner until every member has rejoined.
const heartbeatInterval = 200 * time.Millisecond

// heartbeat sends heartbeats until the generation ends, and returns the reason.
func (g *Group) heartbeat(ctx context.Context) error {
	ticker := time.NewTicker(min(g.cfg.SessionTimeout/3, heartbeatInterval))
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group = g.cfg.Group
		req.InstanceID = g.instance()
		g.mu.Lock()
		req.MemberID = g.member
		req.Generation = g.generation
		g.mu.Unlock()
		resp, err := req.RequestWith(ctx, g.client.kgo)
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err = g.client.closedOr(err); errors.Is(err, ErrAccess) {
				return err // retrying won't help; for example, the password has changed
			}
			g.client.log.Debug().Err(err).Str("group", g.cfg.Group).Msg("group: heartbeat failed, trying again")
			continue
		}
		err = codeError(resp.ErrorCode)
		switch {
		case err == nil:
		case errors.Is(err, kerr.RebalanceInProgress):
			return errRejoin
		case errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.IllegalGeneration), errors.Is(err, kerr.FencedInstanceID),
			errors.Is(err, ErrNotAuthorized):
			return err
		default:
			g.client.log.Debug().Err(err).Str("group", g.cfg.Group).Msg("group: heartbeat rejected, trying again")
		}
	}
}

// Leave removes this member from the group, so that the others don't have to wait for its session to time out. Static
// members stay in the group.
func (g *Group) Leave(ctx context.Context) error {
	g.mu.Lock()
	id := g.member
	g.member = ""
	g.stable = false
	g.ended = ErrClosed
	g.changed.Broadcast()
	g.mu.Unlock()
	if id == "" || g.cfg.InstanceID != "" {
		return nil
	}
	_, err := g.client.RemoveMember(ctx, g.cfg.Group, id, "the member is stopping")
	return err
}
