package plantopic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/assign"
)

// Serving returns the members of an app's group that belong to its current generation. It leaves out candidates and
// superseded processes, except during a rebalance, when the group doesn't say which they are.
func Serving(group *client.GroupDescription) []client.GroupMember {
	return slices.DeleteFunc(slices.Clone(group.Members), func(m client.GroupMember) bool {
		told, err := assign.DecodeTold(m.Assigned)
		return err == nil && told.Program != told.Census.Program
	})
}

// IsRunning reports whether an app has any process, of whichever version.
func IsRunning(ctx context.Context, c *client.Client, app string) (bool, error) {
	group, err := DescribeGroup(ctx, c, app)
	return err == nil && len(group.Members) > 0, err
}

// CountServing returns the number of an app's [Serving] members.
func CountServing(ctx context.Context, c *client.Client, app string) (int, error) {
	group, err := DescribeGroup(ctx, c, app)
	if err != nil {
		return 0, err
	}
	return len(Serving(group)), nil
}

// ErrOtherRelease means that an app has processes that don't follow this release's [Log].
var ErrOtherRelease = errors.New("processes of another Leat release are running the app: " +
	"stop all of them first (one that was killed, or has a Config.InstanceID, counts until its session ends)")

// DescribeGroup describes an app's consumer group. If the group doesn't exist, the result has no members.
func DescribeGroup(ctx context.Context, c *client.Client, app string) (*client.GroupDescription, error) {
	if _, err := c.CommittedSoFar(ctx, app, nil); err != nil { // waits for the coordinator, which a new Kafka cluster creates on demand
		return nil, err
	}
	group, err := c.DescribeGroup(ctx, app)
	if errors.Is(err, client.ErrUnknownGroup) {
		return &client.GroupDescription{}, nil
	}
	return group, err
}

// CheckRelease returns an [ErrOtherRelease] if the app's group uses another release's protocol.
func CheckRelease(ctx context.Context, c *client.Client, app string) error {
	group, err := DescribeGroup(ctx, c, app)
	if err != nil {
		return err
	}
	if len(group.Members) > 0 && strings.HasPrefix(group.Protocol, assign.ProtocolPrefix) && group.Protocol != assign.Protocol {
		return fmt.Errorf("nothing was changed: %w", ErrOtherRelease)
	}
	return nil
}
