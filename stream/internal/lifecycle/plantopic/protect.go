package plantopic

import (
	"context"
	"errors"
	"fmt"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// ProtectCommand returns the command that protects a topic or lifts its protection.
func ProtectCommand(topic string, protected bool) string {
	return fmt.Sprintf("leat topic alter %s --config %s=%t", topic, metadata.ProtectedKey, protected)
}

// Protect asks the cluster to protect existing topics whose records can't be recomputed. Correct their other settings
// first, because the protection can prevent that.
//
// If an operator has lifted a topic's protection, it stays lifted, so that a restarting process can't interfere with a
// repair. A program works without the protection, so Protect only logs why a topic remains unprotected.
func Protect(ctx context.Context, c *client.Client, log zerolog.Logger, topics ...string) {
	for _, topic := range topics {
		err := protect(ctx, c, topic)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, client.ErrInvalidConfig):
			log.Info().Strs("topics", topics).AnErr("reason", err).
				Msg("only Leat brokers can protect topics against deletion: on this cluster, restrict them with ACLs")
			return
		case err != nil:
			log.Warn().Err(err).Str("topic", topic).Str("do", ProtectCommand(topic, true)).
				Msg("a topic that can't be recomputed may be unprotected against deletion: protect it if the cluster runs Leat")
		}
	}
}

func protect(ctx context.Context, c *client.Client, topic string) error {
	found, err := c.TopicConfigs(ctx, topic)
	if err != nil {
		return err
	}
	switch found[topic][metadata.ProtectedKey].Value {
	case "true":
		return nil
	case "false":
		return errors.New("an operator has lifted the protection")
	}
	return c.AlterConfigs(ctx, client.TopicResource(topic), map[string]string{metadata.ProtectedKey: "true"})
}
