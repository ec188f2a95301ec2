package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/eventsource"
)

// entityClient is an untyped entity client. Admin operations don't depend on the entity's state type.
type entityClient = eventsource.Client[struct{}]

// withEntity returns a cobra.Command.RunE for a command whose first argument is an entity name.
func withEntity(c *command.Connection, do func(context.Context, *command.Session, *entityClient, []string) error) func(*cobra.Command, []string) error {
	return c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
		entity := eventsource.New[struct{}](args[0]).Client(appConfig(s, ""), nil)
		defer entity.Close()
		return do(ctx, s, entity, args[1:])
	})
}

func entityParked(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "parked ENTITY",
		Short: "List an entity's parked messages and failing calls",
		Long: `List an entity's parked messages and failing calls. For each key, the first message is the one that failed,
and the rest are queued behind it. Processing resumes automatically when you deploy a fix.`,
		Example: "  leat entity parked orders",
		Args:    cobra.ExactArgs(1),
		RunE: withEntity(c, func(ctx context.Context, s *command.Session, entity *entityClient, _ []string) error {
			parked, err := entity.Parked(ctx)
			if err != nil {
				return err
			}
			calls, err := entity.FailingCalls(ctx)
			if err != nil {
				return err
			}
			return printMessages(s, append(parked, calls...))
		}),
	}
}

func entityRefused(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "refused ENTITY",
		Short: "List the commands from streams that an entity has refused",
		Long: `List the commands that an entity received from streams and refused. The entity keeps them for as long as it
remembers command IDs, which is one day by default.`,
		Example: "  leat entity refused orders",
		Args:    cobra.ExactArgs(1),
		RunE: withEntity(c, func(ctx context.Context, s *command.Session, entity *entityClient, _ []string) error {
			refused, err := entity.Refused(ctx)
			if err != nil {
				return err
			}
			return printMessages(s, refused)
		}),
	}
}

func printMessages(s *command.Session, messages []eventsource.StoredMessage) error {
	headings := []any{"KEY", "ID", "KIND", "TYPE", "SINCE", "DATA", "ERROR"}
	return s.PrintTable(append([]eventsource.StoredMessage{}, messages...), headings, func(m eventsource.StoredMessage) []any {
		return []any{m.Key, m.ID, m.Kind, m.Type, m.Since.Format(time.RFC3339), string(m.Data), m.Error}
	})
}

func entityDiscard(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "discard ENTITY KEY ID",
		Short: "Discard a parked message or a failing call",
		Long: `Permanently discard a parked message or a failing call. Copy KEY and ID from "leat entity parked".
The app must be running.

The entity moves on to the key's next message. If a saga sent the discarded message, the saga receives a
failure. A discarded call completes with an unknown outcome.`,
		Example: "  leat entity discard orders order-17 leat:Zk3v0Qm1c9YhT2xWb7Lp",
		Args:    cobra.ExactArgs(3),
		RunE: withEntity(c, func(ctx context.Context, s *command.Session, entity *entityClient, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, c.Timeout)
			defer cancel()
			if err := entity.Discard(ctx, args[0], args[1]); errors.Is(err, context.DeadlineExceeded) {
				return fmt.Errorf("%w; it may still discard the message", err)
			} else if err != nil {
				return err
			}
			return s.Report(map[string]string{"key": args[0], "discarded": args[1]}, "Discarded %s of key %s.", args[1], args[0])
		}),
	}
}
