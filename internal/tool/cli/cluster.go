package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func clusterCommand() *cobra.Command {
	return group("cluster", "List brokers, move replicas, remove brokers, change the quorum and features, watch metadata",
		clusterBrokers, clusterRebalance, clusterDrain, clusterUndrain, clusterUnregister, clusterQuorum, clusterFeatures, clusterWatch)
}

// moveFlags are the flags of commands that move replicas.
type moveFlags struct {
	plan, run bool
	atOnce    int
}

func (f *moveFlags) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&f.plan, "plan", false, "only show what would move")
	cmd.Flags().IntVar(&f.atOnce, "at-once", 20, "number of partitions to move at the same time")
	return cmd
}

func clusterRebalance(c *connection) *cobra.Command {
	var f moveFlags
	cmd := f.addTo(&cobra.Command{
		Use:   "rebalance {--plan|--run}",
		Short: "Spread replicas and leaders evenly, for example after adding brokers",
		Long: `Spread replicas and leaders evenly over the brokers that are up, for example after adding brokers. The
command copies as little as possible and keeps each partition in at least as many racks as before.

--plan only shows what would move. --run moves some partitions at a time and waits until they are copied.
If you interrupt it, moves that have started continue.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.move(cmd, f, -1) },
	})
	cmd.Flags().BoolVar(&f.run, "run", false, "move the replicas")
	cmd.MarkFlagsOneRequired("plan", "run")
	cmd.MarkFlagsMutuallyExclusive("plan", "run")
	return cmd
}

func clusterDrain(c *connection) *cobra.Command {
	var f moveFlags
	return f.addTo(&cobra.Command{
		Use:   "drain BROKER",
		Short: "Move all replicas off a broker, before you remove it",
		Long: `Move all replicas off a broker. The broker may be down if other brokers have its data. The command
first cordons the broker (cordoned.log.dirs=*), so that it gets no new replicas. "undrain" and "unregister"
end this.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseID(args[0])
			if err != nil {
				return err
			}
			f.run = !f.plan
			return c.move(cmd, f, id)
		},
	})
}

func clusterUndrain(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "undrain BROKER",
		Short: "Allow new replicas on a drained broker again",
		Args:  cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			id, err := parseID(args[0])
			if err != nil {
				return err
			}
			if err := s.cordon(ctx, id, false); err != nil {
				return err
			}
			return s.report(map[string]int32{"undrained": id}, "broker %d can get replicas again", id)
		}),
	}
}

func clusterUnregister(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "unregister BROKER",
		Short: "Remove a broker that is drained and stopped from the cluster",
		Args:  cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			id, err := parseID(args[0])
			if err != nil {
				return err
			}
			request := kmsg.NewPtrUnregisterBrokerRequest()
			request.BrokerID = id
			response, err := request.RequestWith(ctx, s)
			if err == nil {
				err = inspect.AnswerError(fmt.Sprintf("unregister broker %d", id), response.ErrorCode, response.ErrorMessage)
			}
			if err != nil {
				return err
			}
			return s.report(map[string]int32{"unregistered": id}, "broker %d is unregistered", id)
		}),
	}
}

// outcome is the JSON output of commands that move replicas.
type outcome struct {
	Moves  []balance.Move `json:"moves"`
	Copies int            `json:"copies"` // replicas to copy
	Done   bool           `json:"done"`   // everything was moved
}

// move plans moves, and carries them out if f.run is set. drained is the broker to drain, or -1.
func (c *connection) move(cmd *cobra.Command, f moveFlags, drained int32) error {
	if f.atOnce < 1 {
		return fmt.Errorf("invalid --at-once %d: use 1 or more", f.atOnce)
	}
	return c.run(cmd, func(ctx context.Context, s *session) error {
		moves, err := s.planReplicas(ctx, drained)
		if err == nil && f.run && drained >= 0 {
			// The first plan shows that the broker can be drained. The second one includes replicas that it got
			// before it was cordoned.
			if err = s.cordon(ctx, drained, true); err == nil {
				moves, err = s.planReplicas(ctx, drained)
			}
		}
		if err != nil {
			return err
		}
		o := outcome{Moves: append([]balance.Move{}, moves...), Done: f.run}
		progress := io.Discard
		if !s.json {
			progress = s.out
		}
		for i := range moves {
			m := &moves[i]
			o.Copies += m.Copies()
			fmt.Fprintf(progress, "%s-%d: %v to %v\n", m.Topic, m.Partition, m.From, m.To)
		}
		fmt.Fprintf(progress, "%d partitions to change, %d replicas to copy\n", len(moves), o.Copies)
		if f.run {
			for part := range slices.Chunk(moves, f.atOnce) {
				if err := s.carryOut(ctx, part); err != nil {
					return err
				}
			}
		}
		return s.print(o, func(w io.Writer) {
			if f.run && len(moves) > 0 {
				fmt.Fprintln(w, "done")
			}
		})
	})
}

// planReplicas plans moves for the current state of the cluster.
func (s *session) planReplicas(ctx context.Context, drained int32) ([]balance.Move, error) {
	request := kmsg.NewPtrListPartitionReassignmentsRequest()
	request.Topics = nil // all
	response, err := request.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := inspect.AnswerError("list reassignments", response.ErrorCode, response.ErrorMessage); err != nil {
		return nil, err
	}
	if len(response.Topics) > 0 {
		return nil, fmt.Errorf("topic %q is already being reassigned: wait until that is done, or cancel it", response.Topics[0].Topic)
	}
	brokers, err := s.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	cordoned, err := s.cordoned(ctx)
	if err != nil {
		return nil, err
	}
	topics, err := s.Topics(ctx)
	if err != nil {
		return nil, err
	}
	return planMoves(brokers, cordoned, topics, drained)
}

// planMoves plans the moves that drain a broker, or spread all replicas if drained is -1. Brokers that are
// down keep their replicas unless they are drained.
func planMoves(brokers []client.BrokerInfo, cordoned map[int32]bool, topics map[string]*client.Topic, drained int32) ([]balance.Move, error) {
	down := map[int32]bool{}
	var usable []balance.Broker
	for _, b := range brokers {
		down[b.ID] = b.Fenced
		if b.ID != drained && !b.Fenced {
			usable = append(usable, balance.Broker{ID: b.ID, Rack: b.Rack, Cordoned: cordoned[b.ID]})
		}
	}
	if _, known := down[drained]; drained >= 0 && !known {
		return nil, fmt.Errorf("broker %d is not registered in this cluster", drained)
	}
	var partitions []balance.Partition
	for name, t := range topics {
		for i, p := range t.Partitions {
			for _, id := range p.Replicas {
				if down[id] && id != drained {
					return nil, fmt.Errorf("broker %d is down and has a replica of %s-%d: start it, or drain it first", id, name, i)
				}
			}
			partitions = append(partitions, balance.Partition{Topic: name, Partition: int32(i), Replicas: p.Replicas})
		}
	}
	if drained >= 0 {
		return balance.Drain(usable, partitions)
	}
	return balance.Plan(usable, partitions)
}

// carryOut moves partitions, waits until they are copied, and makes their first replicas leaders.
func (s *session) carryOut(ctx context.Context, moves []balance.Move) error {
	request, moved := kadm.AlterPartitionAssignmentsReq{}, kadm.TopicsSet{}
	for _, m := range moves {
		request.Assign(m.Topic, m.Partition, m.To)
		moved.Add(m.Topic, m.Partition)
	}
	responses, err := s.Admin().AlterPartitionAssignments(ctx, request)
	if err != nil {
		return fmt.Errorf("reassign partitions: %w", err)
	}
	for _, r := range responses.Sorted() {
		if r.Err != nil {
			return fmt.Errorf("reassign %s-%d: %w: %s", r.Topic, r.Partition, r.Err, r.ErrMessage)
		}
	}
	if err := s.waitCopied(ctx, moves); err != nil {
		return err
	}
	if _, err := s.Admin().ElectLeaders(ctx, kadm.ElectPreferredReplica, moved); err != nil {
		return fmt.Errorf("elect leaders: %w", err)
	}
	return nil
}

// waitCopied waits until the partitions have their new replicas. It does not ask for reassignments in
// progress, because a broker that is behind the controller may not know them yet.
func (s *session) waitCopied(ctx context.Context, moves []balance.Move) error {
	ticker := time.NewTicker(200 * time.Millisecond)
	defer ticker.Stop()
	settled := time.Now().Add(s.timeout)
	for {
		topics, err := s.Topics(ctx)
		if err != nil {
			return err
		}
		left := 0
		for _, m := range moves {
			t := topics[m.Topic]
			if t == nil || int(m.Partition) >= len(t.Partitions) {
				continue // it was deleted
			}
			if replicas := t.Partitions[m.Partition].Replicas; !slices.Equal(m.To, replicas) {
				left++
				if len(replicas) > len(m.To) { // it is being copied
					settled = time.Now().Add(s.timeout)
				}
			}
		}
		switch {
		case left == 0:
			return nil
		case time.Now().After(settled):
			return fmt.Errorf("%d partitions did not get their new replicas: another program cancelled the reassignment", left)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return errors.New("interrupted: moves that have started continue; run the command again for the others")
		}
	}
}

// cordonSetting excludes a broker from new replicas (KIP-1066).
const cordonSetting = "cordoned.log.dirs"

// cordon begins or ends the cordon of a broker, and waits until the broker applies it if it is up.
func (s *session) cordon(ctx context.Context, id int32, on bool) error {
	brokers, err := s.Brokers(ctx)
	if err != nil {
		return err
	}
	up := slices.DeleteFunc(brokers, func(b client.BrokerInfo) bool { return b.Fenced })
	if len(up) == 0 {
		return errors.New("no broker is in service")
	}
	config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	config.Name, config.Op = cordonSetting, kmsg.IncrementalAlterConfigOpDelete
	if on {
		config.Op, config.Value = kmsg.IncrementalAlterConfigOpSet, kmsg.StringPtr("*")
	}
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id))
	resource.Configs = append(resource.Configs, config)
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	// The client would send this request to the broker itself, which may be down.
	response, err := request.RequestWith(ctx, s.Broker(up[0].ID))
	if err != nil {
		return err
	}
	for _, r := range response.Resources {
		if err := inspect.AnswerError(fmt.Sprintf("set %s of broker %d", cordonSetting, id), r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(up, func(b client.BrokerInfo) bool { return b.ID == id }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	for {
		if cordoned, err := s.cordoned(ctx); err != nil || cordoned[id] == on {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("broker %d has not applied the change of %s: check its log", id, cordonSetting)
		}
	}
}

// cordoned returns the brokers that are up and cordoned.
func (s *session) cordoned(ctx context.Context) (map[int32]bool, error) {
	dirs, err := s.Admin().DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("ask for cordoned brokers: %w", err)
	}
	cordoned := map[int32]bool{}
	dirs.Each(func(d kadm.DescribedLogDir) { cordoned[d.Broker] = cordoned[d.Broker] || d.IsCordoned })
	return cordoned, nil
}
