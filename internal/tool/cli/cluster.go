package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func clusterCommand() *cobra.Command {
	return command.Group("cluster", "List brokers, move replicas, remove brokers, change the quorum and features",
		clusterBrokers, clusterRebalance, clusterMoves, clusterDrain, clusterUndrain, clusterUnregister, clusterQuorum, clusterFeatures)
}

func clusterRebalance(c *command.Connection) *cobra.Command {
	var f moveFlags
	var run bool
	cmd := f.addTo(&cobra.Command{
		Use:   "rebalance {--plan|--run}",
		Short: "Spread replicas and leaders evenly, for example after adding brokers",
		Long: `Spread each topic's replicas and leaders evenly across brokers and racks, as if the topic were new. The command
also evens out the total number of replicas and bytes on each broker. Use --plan to preview the moves.` + moveHelp,
		Example: "  leat cluster rebalance --run --throttle 50MiB",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.plan = !run
			return moveReplicas(c, cmd, f, moveGoal{plan: (*placement).planRebalance})
		},
	})
	cmd.Flags().BoolVar(&run, "run", false, "move the replicas")
	cmd.MarkFlagsOneRequired("plan", "run")
	cmd.MarkFlagsMutuallyExclusive("plan", "run")
	return cmd
}

func clusterDrain(c *command.Connection) *cobra.Command {
	var f moveFlags
	return f.addTo(&cobra.Command{
		Use:   "drain BROKER",
		Short: "Move all replicas off a broker, before you remove it",
		Long: `Move all replicas off a broker. This works even if the broker is down, as long as other brokers have its
data. The command first cordons the broker (cordoned.log.dirs=*), so that no new replicas are placed on it.
"undrain" and "unregister" lift the cordon.` + moveHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseID(args[0])
			if err != nil {
				return err
			}
			return moveReplicas(c, cmd, f, moveGoal{
				plan:    func(p *placement) (movePlan, error) { return p.planDrain(id) },
				prepare: func(ctx context.Context, s *command.Session) error { return cordon(ctx, s, id, true) },
			})
		},
	})
}

func clusterUndrain(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "undrain BROKER",
		Short: "Allow new replicas on a drained broker again",
		Args:  cobra.ExactArgs(1),
		RunE: onNode(c, func(ctx context.Context, s *command.Session, id int32) error {
			if err := cordon(ctx, s, id, false); err != nil {
				return err
			}
			return s.Report(map[string]int32{"undrained": id}, "broker %d accepts new replicas again", id)
		}),
	}
}

func clusterUnregister(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "unregister BROKER",
		Short: "Remove a drained, stopped broker from the cluster and the quorum",
		Args:  cobra.ExactArgs(1),
		RunE: onNode(c, func(ctx context.Context, s *command.Session, id int32) error {
			p, err := readPlacement(ctx, s)
			if err != nil {
				return err
			}
			if err := p.checkDrained(id); err != nil {
				return err
			}
			if err := removeVoteOfStopped(ctx, s, id); err != nil {
				return err
			}
			request := kmsg.NewPtrUnregisterBrokerRequest()
			request.BrokerID = id
			if _, err := inspect.Ask(ctx, s, fmt.Sprintf("unregister broker %d", id), request); err != nil {
				return err
			}
			return s.Report(map[string]int32{"unregistered": id}, "broker %d is unregistered", id)
		}),
	}
}

// cordonSetting is the setting that keeps new replicas off a broker (KIP-1066).
const cordonSetting = "cordoned.log.dirs"

// cordon cordons or uncordons a broker. If the broker is up, cordon waits for it to apply the change.
func cordon(ctx context.Context, s *command.Session, id int32, on bool) error {
	brokers, err := s.Brokers(ctx)
	if err != nil {
		return err
	}
	if on && !isListed(brokers, id) {
		return nil // an unregistered broker gets no replicas anyway
	}
	up := slices.DeleteFunc(brokers, func(b client.BrokerInfo) bool { return b.Fenced })
	if len(up) == 0 {
		return errors.New("no broker is in service")
	}
	request := client.BrokerResource(id).AlterRequest(nil, cordonSetting)
	if on {
		request = client.BrokerResource(id).AlterRequest(map[string]string{cordonSetting: "*"})
	}
	// Pick a live broker. By default the client would send this request to the broker being configured, which may be down.
	if _, err := inspect.Ask(ctx, s.Broker(up[0].ID), fmt.Sprintf("set %s of broker %d", cordonSetting, id), request); err != nil {
		return err
	}
	if !isListed(up, id) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	for range pause.Every(ctx, 20*time.Millisecond) {
		if cordoned, err := cordonedBrokers(ctx, s); err != nil || cordoned[id] == on {
			return err
		}
	}
	return fmt.Errorf("broker %d has not applied the change of %s: check its log", id, cordonSetting)
}

// cordonedBrokers returns the brokers that are up and cordoned.
func cordonedBrokers(ctx context.Context, s *command.Session) (map[int32]bool, error) {
	dirs, err := client.Admin(s.Client).DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("ask for cordoned brokers: %w", err)
	}
	cordoned := map[int32]bool{}
	dirs.Each(func(d kadm.DescribedLogDir) { cordoned[d.Broker] = cordoned[d.Broker] || d.IsCordoned })
	return cordoned, nil
}
