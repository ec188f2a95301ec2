package apphealth

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// DescribeGroup returns the members and the lag of any consumer group. If the group belongs to a running app, it also
// reports the lag in partitions without a committed offset, because it knows where the app begins to read them.
func DescribeGroup(ctx context.Context, c *client.Client, name string) (*inspect.Group, error) {
	group, err := inspect.DescribeGroup(ctx, c, name)
	if err != nil || !strings.HasPrefix(group.Protocol, assign.ProtocolPrefix) {
		return group, err
	}
	uncommitted := map[client.Partition]*inspect.GroupOffset{}
	for i, o := range group.Offsets {
		if o.End != nil && o.Committed == nil {
			uncommitted[client.Partition{Topic: o.Topic, Partition: o.Partition}] = &group.Offsets[i]
		}
	}
	begins, err := plantopic.BeginsAt(ctx, c, name, slices.Collect(maps.Keys(uncommitted)))
	if client.IsOutage(err) || errors.Is(err, client.ErrNotAuthorized) { // a monitoring user may not read the plan
		return group, nil
	}
	if err != nil {
		return nil, err
	}
	for p, o := range uncommitted {
		o.Lag = new(max(0, *o.End-begins[p]))
	}
	return group, nil
}
