package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
)

// SettleAppendTime sets LogAppendTime on the topics for which the program has declared it. Unlike other declared
// settings, this one is enforced, because results depend on it.
func (c *Creator) SettleAppendTime(ctx context.Context) error {
	const setting, wanted = "message.timestamp.type", "LogAppendTime"
	names := slices.DeleteFunc(c.topics.Names(), func(name string) bool { return !c.topics.Plan().Declared[name].AppendTime })
	if len(names) == 0 {
		return nil
	}
	found, err := c.client.TopicConfigs(ctx, names...)
	if errors.Is(err, client.ErrNotAuthorized) {
		return fmt.Errorf("the app must check that the topics %v have %s=%s: allow it DESCRIBE_CONFIGS for them: %w", names, setting, wanted, err)
	} else if err != nil {
		return err
	}
	change := map[string]string{setting: wanted}
	for _, name := range names {
		if found[name][setting].Value == wanted {
			continue
		}
		if err := c.client.AlterConfigs(ctx, client.TopicResource(name), change); err != nil {
			return fmt.Errorf("topic %q needs timestamps that the cluster assigns, but the app may not change that setting: run\n\t%s\n%w",
				name, alterCommand(name, change), err)
		}
		c.log.Info().Str("topic", name).Any("settings", change).Msg("changed a setting of the topic; from now on the cluster sets its timestamps")
	}
	return nil
}
