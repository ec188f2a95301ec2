package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// clusterQuorum returns `leat cluster quorum`.
func clusterQuorum(c *command.Connection) *cobra.Command {
	cmd := &cobra.Command{Use: "quorum", Short: "Show and change the voters in the metadata quorum"}
	cmd.AddCommand(&cobra.Command{
		Use:   "describe",
		Short: "Show the voters and observers, and how far they are behind the leader",
		Args:  cobra.NoArgs,
		RunE:  c.Connected(func(ctx context.Context, s *command.Session, _ []string) error { return describeQuorum(ctx, s) }),
	}, &cobra.Command{
		Use:   "add NODE",
		Short: "Promote an observer to voter",
		Long: `Promote a controller from observer to voter in the metadata quorum. The command waits up to --timeout for the
node to catch up. You don't need this command after replacing a voter's disk: the node regains its vote
automatically.`,
		Args: cobra.ExactArgs(1),
		RunE: changeVoter(c, "observer", "now a voter", func(s *command.Session, m inspect.QuorumMember) kmsg.Request {
			request := kmsg.NewPtrAddRaftVoterRequest()
			request.VoterID = m.Node
			request.VoterDirectoryID = m.DirectoryID
			request.TimeoutMillis = int32(s.Timeout.Milliseconds())
			return request
		}),
	}, &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a voter from the quorum",
		Long: `Remove a voter from the quorum. If the node is running, it becomes an observer until you add it again.
Keep an odd number of voters, and remove a lost voter before you lose another one.`,
		Args: cobra.ExactArgs(1),
		RunE: changeVoter(c, "voter", "no longer a voter", func(_ *command.Session, m inspect.QuorumMember) kmsg.Request {
			return &kmsg.RemoveRaftVoterRequest{VoterID: m.Node, VoterDirectoryID: m.DirectoryID}
		}),
	}, clusterQuorumRecover())
	return cmd
}

// changeVoter returns a cobra.Command.RunE that changes a node's quorum membership. role is the role that the node
// must currently have. result completes the success message, "node N is ...".
func changeVoter(c *command.Connection, role, result string, request func(*command.Session, inspect.QuorumMember) kmsg.Request) func(*cobra.Command, []string) error {
	return onNode(c, func(ctx context.Context, s *command.Session, id int32) error {
		d, err := inspect.DescribeQuorum(ctx, s.Client)
		if err != nil {
			return err
		}
		if !d.HasLeader() {
			return errors.New("the voters cannot change while there is no controller: `leat cluster quorum describe` says what to do")
		}
		i := slices.IndexFunc(d.Members, func(m inspect.QuorumMember) bool {
			return m.Node == id && (role == "observer") == (m.Role == "observer")
		})
		isMember := slices.ContainsFunc(d.Members, func(m inspect.QuorumMember) bool { return m.Node == id })
		if i < 0 && isMember && role == "observer" {
			return s.Report(map[string]any{"node": id, "done": true}, "node %d is already a voter", id)
		}
		if i < 0 {
			return fmt.Errorf("node %d is not a member with the role %s: `leat cluster quorum describe` shows the members", id, role)
		}
		if _, err := inspect.Ask(ctx, s, fmt.Sprintf("%s node %d", s.Cmd.Name(), id), request(s, d.Members[i])); err != nil {
			return err
		}
		return s.Report(map[string]any{"node": id, "done": true}, "node %d is %s", id, result)
	})
}

// removeVoteOfStopped removes a stopped broker from the voters. A running broker keeps its vote, because it will register again.
func removeVoteOfStopped(ctx context.Context, s *command.Session, id int32) error {
	brokers, err := s.Brokers(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(brokers, func(b client.BrokerInfo) bool { return b.ID == id && b.Fenced }) {
		return nil
	}
	quorum, err := inspect.DescribeQuorum(ctx, s.Client)
	if err != nil {
		return err
	}
	for _, m := range quorum.Members {
		static := m.DirectoryID == [16]byte{} // skip static quorums, which Apache Kafka can't change
		if m.Node != id || m.Role != "voter" || static {
			continue
		}
		request := &kmsg.RemoveRaftVoterRequest{VoterID: id, VoterDirectoryID: m.DirectoryID}
		if _, err := inspect.Ask(ctx, s, fmt.Sprintf("remove node %d from the quorum", id), request); err != nil {
			return err
		}
		s.Cmd.PrintErrf("node %d is no longer a voter. To let an observer take its place, run `leat cluster quorum add NODE`\n", id)
	}
	return nil
}

func describeQuorum(ctx context.Context, s *command.Session) error {
	d, err := inspect.DescribeQuorum(ctx, s.Client)
	if err != nil {
		return err
	}
	ago := func(ms int64) string {
		if ms < 0 {
			return "-"
		}
		return fmt.Sprint(ms, " ms ago")
	}
	leader := fmt.Sprint("leader ", d.Leader)
	if !d.HasLeader() {
		leader = "no leader"
		defer printProblems(s, inspect.NoController)
	}
	return s.Print(d, func(w io.Writer) {
		fmt.Fprintf(w, "%s, epoch %d, high watermark %d\n", leader, d.Epoch, d.HighWatermark)
		command.Row(w, "NODE", "ROLE", "DIRECTORY", "LOG END", "LAG", "LAST HEARD", "CAUGHT UP")
		for _, m := range d.Members {
			command.Row(w, m.Node, m.Role, m.Directory, command.Known(m.End), command.Known(m.Lag), ago(m.SinceLastHeard), ago(m.SinceLastCaughtUp))
		}
	})
}
