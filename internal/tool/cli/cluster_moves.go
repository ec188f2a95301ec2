package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/tool/command"
)

func clusterMoves(c *command.Connection) *cobra.Command {
	var (
		cancel   bool
		throttle byteRate
	)
	cmd := &cobra.Command{
		Use:   "moves",
		Short: "Show, throttle or cancel replica moves in progress",
		Long: `Show the replica moves in progress, whether they were started by a command or by the controller.

--cancel returns the moving partitions to their previous replicas, and stops any command that is waiting for
the moves. If too few of the previous replicas are in sync, new replicas that have caught up are kept instead.
If the controller is replacing a dead broker's replicas, it will restart those moves. Automatic rebalancing
makes a new plan at its next check.`,
		Args: cobra.NoArgs,
	}
	cmd.RunE = c.Connected(func(ctx context.Context, s *command.Session, _ []string) error {
		p, err := readPlacement(ctx, s)
		if err != nil {
			return err
		}
		switch {
		case cancel:
			return cancelMoves(ctx, s, p.inProgress())
		case cmd.Flags().Changed("throttle"):
			return throttleMoves(ctx, s, p.inProgress(), throttle)
		}
		return showMoves(ctx, s, p)
	})
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the moves in progress")
	cmd.Flags().Var(&throttle, "throttle", "change how many bytes per second each broker copies for the moves in progress; 0 for no limit")
	cmd.MarkFlagsMutuallyExclusive("cancel", "throttle")
	return cmd
}

func cancelMoves(ctx context.Context, s *command.Session, moves []balance.Move) error {
	for n := range moves {
		moves[n].To = nil
	}
	if err := reassign(ctx, s, moves, 0); err != nil {
		return err
	}
	return s.Report(map[string]int{"cancelled": len(moves)}, "cancelled the moves of %d partitions", len(moves))
}

func throttleMoves(ctx context.Context, s *command.Session, moves []balance.Move, throttle byteRate) error {
	if err := reassign(ctx, s, moves, throttle); err != nil {
		return err
	}
	return s.Report(map[string]int{"throttled": len(moves)}, "changed the throttle of %d partitions", len(moves))
}

// moveJSON is a move in progress in JSON output.
type moveJSON struct {
	balance.Move
	Copied   int64  `json:"copied_bytes"`
	Total    int64  `json:"total_bytes"` // summed over all new replicas
	Obstacle string `json:"obstacle,omitempty"`
}

func showMoves(ctx context.Context, s *command.Session, p *placement) error {
	p.dirs = logDirsOf(ctx, s, p.inProgress())
	views := []moveJSON{}
	for _, m := range p.inProgress() {
		views = append(views, moveJSON{Move: m, Copied: p.copied(m), Total: m.Bytes * int64(m.Copies()), Obstacle: p.obstacle(m)})
	}
	return s.PrintTable(views, []any{"TOPIC", "PARTITION", "FROM", "TO", "COPIED", "TOTAL", "STATE"}, func(v moveJSON) []any {
		return []any{v.Topic, v.Partition, v.From, v.To, sizeText(&v.Copied), sizeText(&v.Total), cmp.Or(v.Obstacle, "copying")}
	})
}
