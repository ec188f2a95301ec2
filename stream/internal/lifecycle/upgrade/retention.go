package upgrade

import (
	"context"
	"errors"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/client"
)

// 1363a66 let the cluster delete a window's changelog records by the clock, a day after the store's retention. That is too early for
// an app that is stopped, or that processes old input.

var errExpired = errors.New("the cluster has deleted old records from its changelog, which may have included open windows")

// retentionOf returns a topic's retention in milliseconds. It is negative if there is no limit.
func retentionOf(ctx context.Context, c *client.Client, topic string) (int64, error) {
	settings, err := c.TopicConfigs(ctx, topic)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(settings[topic]["retention.ms"].Value, 10, 64)
}

// checkRetention returns errExpired if a partition may have lost rows that the operator needs at the event time clock.
func (t trial) checkRetention(ctx context.Context, s storeWork, partition int32, clock int64) error {
	if !s.Rows.Kind.Expires() {
		return nil
	}
	start, err := t.client.ListOffset(ctx, client.Partition{Topic: s.From, Partition: partition}, client.EarliestOffset)
	if err != nil || start == 0 {
		return err
	}
	retention, err := retentionOf(ctx, t.client, s.From)
	if err == nil && retention >= 0 && clock-s.Rows.RetentionMS < t.now.UnixMilli()-retention {
		return errExpired
	}
	return err
}

// stopRetention keeps the old changelogs whole, however long the conversion is interrupted.
func (c *conversion) stopRetention(ctx context.Context) error {
	for _, s := range c.Stores {
		if !s.Rows.Kind.Expires() {
			continue
		}
		retention, err := retentionOf(ctx, c.Client, s.From)
		if err == nil && retention >= 0 {
			err = c.Client.AlterConfigs(ctx, client.TopicResource(s.From), map[string]string{"retention.ms": "-1"})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
