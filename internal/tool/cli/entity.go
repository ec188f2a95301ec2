package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/stream/eventsource"
)

// entityClient is a client of any entity. What an operator does needs none of its types.
type entityClient = eventsource.Client[struct{}]

// withEntity returns the function of a command whose first argument is the name of an entity.
func (c *connection) withEntity(do func(context.Context, *session, *entityClient, []string) error) func(*cobra.Command, []string) error {
	return c.connected(func(ctx context.Context, s *session, args []string) error {
		entity := eventsource.New[struct{}](args[0]).Client(s.app(""), nil)
		defer entity.Close()
		return do(ctx, s, entity, args[1:])
	})
}

func entityParked(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "parked ENTITY",
		Short: "List the parked messages and the failing calls of an entity",
		Long: `List the parked messages and the failing calls of an entity. The first message of a key has failed,
and the others wait behind it. They continue by themselves when you deploy a fix.`,
		Example: "  leat entity parked orders",
		Args:    cobra.ExactArgs(1),
		RunE: c.withEntity(func(ctx context.Context, s *session, entity *entityClient, _ []string) error {
			parked, err := entity.Parked(ctx)
			if err != nil {
				return err
			}
			calls, err := entity.FailingCalls(ctx)
			return s.printMessages(append(parked, calls...), err)
		}),
	}
}

func entityRefused(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "refused ENTITY",
		Short: "List the commands from streams that an entity has refused",
		Long: `List the commands from streams that an entity has refused. The entity keeps them for as long as it
remembers ids, which is a day by default.`,
		Example: "  leat entity refused orders",
		Args:    cobra.ExactArgs(1),
		RunE: c.withEntity(func(ctx context.Context, s *session, entity *entityClient, _ []string) error {
			return s.printMessages(entity.Refused(ctx))
		}),
	}
}

func (s *session) printMessages(messages []eventsource.StoredMessage, err error) error {
	if err != nil {
		return err
	}
	return s.print(append([]eventsource.StoredMessage{}, messages...), func(w io.Writer) {
		row(w, "KEY", "ID", "KIND", "TYPE", "SINCE", "DATA", "ERROR")
		for _, m := range messages {
			row(w, m.Key, m.ID, m.Kind, m.Type, m.Since.Format(time.RFC3339), string(m.Data), m.Error)
		}
	})
}

func entityDiscard(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "discard ENTITY KEY ID",
		Short: "Give up a parked message or a call",
		Long: `Give up a parked message or a call for good. Copy the key and the id from "leat entity parked".
The key continues with its next message. A saga that has sent the message gets a failure as the outcome,
and the result of a call is that its outcome is unknown. The app must run.`,
		Example: "  leat entity discard orders order-17 leat:Zk3v0Qm1c9YhT2xWb7Lp",
		Args:    cobra.ExactArgs(3),
		RunE: c.withEntity(func(ctx context.Context, s *session, entity *entityClient, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, c.timeout)
			defer cancel()
			if err := entity.Discard(ctx, args[0], args[1]); errors.Is(err, context.DeadlineExceeded) {
				return fmt.Errorf("%w; it may still discard the message", err)
			} else if err != nil {
				return err
			}
			return s.report(map[string]string{"key": args[0], "discarded": args[1]}, "Discarded %s of key %s.", args[1], args[0])
		}),
	}
}
