package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/tool/command"
)

// partitionArgument resolves the arguments TOPIC PARTITION to a partition and its current state.
func partitionArgument(ctx context.Context, s *command.Session, args []string) (client.Partition, client.PartitionState, error) {
	partitions, err := resolvePartitions(ctx, s, args[0]+":"+args[1])
	if err != nil {
		return client.Partition{}, client.PartitionState{}, err
	}
	if len(partitions) > 1 {
		return client.Partition{}, client.PartitionState{}, fmt.Errorf("invalid partition %q: name one partition", args[1])
	}
	t, err := lookUpTopic(ctx, s, args[0])
	if err != nil {
		return client.Partition{}, client.PartitionState{}, err
	}
	return partitions[0], t.Partitions[partitions[0].Partition], nil
}

func partitionElect(c *command.Connection) *cobra.Command {
	var unclean bool
	cmd := &cobra.Command{
		Use:   "elect TOPIC PARTITION",
		Short: "Elect the preferred leader, or give an offline partition a leader",
		Long: `Make a partition's first replica its leader, provided that the replica is in sync.

With --unclean, bring a leaderless partition back online by electing the most complete running replica. Records
that exist only on offline replicas will be missing. When such a replica returns, it sets those records aside,
and you can recover them with "leat log repair".`,
		Example: "  leat partition elect --unclean orders 3",
		Args:    cobra.ExactArgs(2),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			p, _, err := partitionArgument(ctx, s, args)
			if err != nil {
				return err
			}
			how := kadm.ElectPreferredReplica
			if unclean {
				how = kadm.ElectLiveReplica
			}
			results, err := client.Admin(s.Client).ElectLeaders(ctx, how, kadm.TopicsSet{p.Topic: {p.Partition: {}}})
			if err == nil {
				err = results[p.Topic][p.Partition].Err
			}
			switch {
			case errors.Is(err, kerr.ElectionNotNeeded):
				return s.Report(map[string]any{"elected": false}, "%v needs no election", p)
			case errors.Is(err, kerr.PreferredLeaderNotAvailable):
				return fmt.Errorf("the first replica of %v is not in sync: start its broker. If the partition has no leader and you accept a loss of records, add --unclean", p)
			case errors.Is(err, kerr.EligibleLeadersNotAvailable):
				return fmt.Errorf("no replica of %v is running: start one of its brokers", p)
			case err != nil:
				return err
			}
			return s.Report(map[string]any{"elected": true}, "elected a leader of %v", p)
		}),
	}
	cmd.Flags().BoolVar(&unclean, "unclean", false, "elect a replica that may lack committed records")
	return cmd
}

func partitionVerify(c *command.Connection) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "verify TOPIC PARTITION",
		Short: "Check a partition's replicas and repair damaged ones",
		Long: `Verify the checksum of every batch on each of a partition's replicas. If one replica is damaged and another is
intact and in sync, the damaged replica is emptied and copied again. Clients aren't interrupted, and no records
are lost. The command waits until the new copy is in sync, and fails if any damage remains.

Brokers run the same check in the background once a week. Use this command when a consumer reports a bad
checksum. It works only on Leat clusters, and requires permission to alter the cluster.`,
		Example: "  leat partition verify orders 3",
		Args:    cobra.ExactArgs(2),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			p, state, err := partitionArgument(ctx, s, args)
			if err != nil {
				return err
			}
			v := verification{Session: s, partition: p}
			for _, id := range state.Replicas {
				v.replicas = append(v.replicas, &verifiedReplica{Broker: id})
			}
			err = v.run(ctx, args, dryRun)
			if errors.Is(err, logcheck.ErrUnsupported) || errors.Is(err, client.ErrNotAuthorized) || ctx.Err() != nil {
				return err
			}
			return errors.Join(err, s.Print(map[string]any{"topic": p.Topic, "partition": p.Partition, "replicas": v.replicas}, func(w io.Writer) {
				command.Row(w, "BROKER", "STATE", "VERIFIED", "PROBLEM")
				for _, r := range v.replicas {
					command.Row(w, r.Broker, r.State, humanize.IBytes(uint64(r.Bytes)), r.Problem)
				}
			}))
		}),
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check without repairing")
	return cmd
}

// verification is a run of `leat partition verify`.
type verification struct {
	*command.Session
	partition client.Partition
	replicas  []*verifiedReplica
}

type verifiedReplica struct {
	Broker  int32          `json:"broker"`
	State   logcheck.State `json:"state"`
	Bytes   int64          `json:"verified_bytes"`
	Problem string         `json:"problem,omitempty"`
}

// unreachable is the state of a replica whose broker does not answer.
const unreachable logcheck.State = "unreachable"

// verifyPoll is the interval for polling a broker that is still verifying or copying.
const verifyPoll = 100 * time.Millisecond

func (v *verification) run(ctx context.Context, args []string, dryRun bool) error {
	if err := v.apply(ctx, logcheck.Verify, v.replicas, logcheck.Verifying); err != nil {
		return err
	}
	if damaged := v.in(logcheck.Damaged); len(damaged) > 0 {
		_, state, err := partitionArgument(ctx, v.Session, args)
		if err != nil {
			return err
		}
		switch {
		case !slices.ContainsFunc(v.in(logcheck.Intact), func(r *verifiedReplica) bool { return slices.Contains(state.ISR, r.Broker) }):
			return v.explainLastCopy(damaged[0], state)
		case dryRun:
			return fmt.Errorf("%v is damaged: run the command without --dry-run to repair it", v.partition)
		}
		fmt.Fprintf(v.Cmd.ErrOrStderr(), "copying %v from an intact replica. The brokers continue if you interrupt this command\n", v.partition)
		if err := v.apply(ctx, logcheck.Repair, damaged, logcheck.Copying); err != nil {
			return err
		}
	}
	for _, r := range v.replicas {
		if r.State != logcheck.Intact && r.State != logcheck.Repaired {
			return fmt.Errorf("the replica on broker %d is %s: check that broker and its disk, and run the command again", r.Broker, r.State)
		}
	}
	return nil
}

// explainLastCopy returns the error for a damaged partition that has no intact in-sync replica. If the leader is
// damaged, the error recommends repairing the leader, because the followers copy its log.
func (v *verification) explainLastCopy(damaged *verifiedReplica, state client.PartitionState) error {
	broker := damaged.Broker
	if slices.ContainsFunc(v.in(logcheck.Damaged), func(r *verifiedReplica) bool { return r.Broker == state.Leader }) {
		broker = state.Leader
	}
	if len(v.replicas) == 1 {
		return fmt.Errorf("nothing was repaired, because %v has no other replica: stop broker %d and run `leat log repair DATA-DIR/%v` there, "+
			"which keeps all valid records", v.partition, broker, v.partition)
	}
	combine := fmt.Sprintf("stop broker %d, copy the directory %v from the other brokers to its machine, and run "+
		"`leat log repair --from COPY/%[2]v DATA-DIR/%[2]v` there, which combines their valid records. Then start it, and verify the partition again", broker, v.partition)
	if len(v.in(unreachable)) > 0 {
		return fmt.Errorf("nothing was repaired, because no intact replica of %v is in sync: start all of its brokers %v, and run the command again. "+
			"If that does not help, %s", v.partition, state.Replicas, combine)
	}
	return fmt.Errorf("nothing was repaired, because no intact replica of %v is in sync: %s", v.partition, combine)
}

// in returns the replicas that are in the given state.
func (v *verification) in(state logcheck.State) []*verifiedReplica {
	return slices.DeleteFunc(slices.Clone(v.replicas), func(r *verifiedReplica) bool { return r.State != state })
}

// apply sends an action to the given replicas, and polls until all of them have left the busy state.
func (v *verification) apply(ctx context.Context, action logcheck.Action, replicas []*verifiedReplica, busy logcheck.State) error {
	for range pause.Every(ctx, verifyPoll) {
		for _, r := range replicas {
			if err := v.ask(ctx, action, r); err != nil {
				return err
			}
		}
		action = logcheck.Show
		replicas = v.in(busy)
		if len(replicas) == 0 {
			return nil
		}
	}
	return ctx.Err()
}

// ask sends an action to r's broker and stores the outcome in r. It returns only errors that would affect every
// broker, such as a missing permission.
func (v *verification) ask(ctx context.Context, action logcheck.Action, r *verifiedReplica) error {
	ctx, cancel := context.WithTimeout(ctx, v.Timeout)
	defer cancel()
	report, err := logcheck.Ask(ctx, v.Broker(r.Broker), action, kmsg.DescribeLogDirsRequestTopic{Topic: v.partition.Topic, Partitions: []int32{v.partition.Partition}})
	switch {
	case errors.Is(err, logcheck.ErrUnsupported):
		return fmt.Errorf("%w. On Apache Kafka, find the damaged replica with kafka-dump-log.sh, and move the partition away from its broker", err)
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		return fmt.Errorf("%w: the command needs the permission to alter the cluster", client.ErrNotAuthorized)
	case err != nil:
		r.State = unreachable
		r.Problem = err.Error()
	case len(report.Replicas) == 0:
		r.State = unreachable
		r.Problem = "the broker has no such replica"
	default:
		r.State = report.Replicas[0].State
		r.Bytes = report.Replicas[0].Bytes
		r.Problem = report.Replicas[0].Problem
	}
	return nil
}
