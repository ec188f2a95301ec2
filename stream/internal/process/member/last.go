package member

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// departurePoll is how often the last process checks whether the others have left.
const departurePoll = 20 * time.Millisecond

// AwaitLast reports whether this stopping process is the last one that serves its app. If all others are already stopping, it
// waits until they have left. It doesn't wait for static members, which keep their tasks after they have stopped.
//
// The list of members isn't enough to decide. Two processes that are stopped together would each see the other, and
// both would leave. So each announces its stop in the plan topic, and the one whose announcement comes last stays.
func (m *Member) AwaitLast(ctx context.Context, now time.Time) (bool, error) {
	self := m.Group.MemberID()
	if self == "" {
		return false, nil
	}
	others, err := m.membersExcept(ctx, self)
	if err != nil || len(others) == 0 {
		return err == nil, err
	}
	earlier, err := plantopic.AnnounceStop(ctx, m.cfg.Client, m.cfg.App, self, now)
	if err != nil {
		return false, err
	}
	stays := func(other client.GroupMember) bool {
		return other.InstanceID != "" || !slices.Contains(earlier, other.ID)
	}
	for !slices.ContainsFunc(others, stays) {
		if !pause.For(ctx, departurePoll) {
			return false, ctx.Err()
		}
		others, err = m.membersExcept(ctx, self)
		if err != nil || len(others) == 0 {
			return err == nil, err
		}
	}
	return false, nil
}

func (m *Member) membersExcept(ctx context.Context, id string) ([]client.GroupMember, error) {
	group, err := m.cfg.Client.DescribeGroup(ctx, m.cfg.App)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(plantopic.Serving(group), func(member client.GroupMember) bool { return member.ID == id }), nil
}
