package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// inspects reports whether a command only displays state. During an outage, such commands don't wait for the cluster
// to recover. They print what they can, and warn on standard error about what is missing.
func inspects(cmd *cobra.Command) bool {
	switch cmd.Name() {
	case "list", "describe", "get", "brokers":
		return true
	case "moves":
		return !cmd.Flags().Changed("cancel") && !cmd.Flags().Changed("throttle")
	}
	plan := cmd.Flag("plan")
	return plan != nil && plan.Value.String() == "true"
}

// warn writes a warning to standard error.
func (s *session) warn(format string, args ...any) {
	text := plainError{fmt.Errorf(format, args...)}.Error()
	s.warning.Lock()
	defer s.warning.Unlock()
	fmt.Fprintln(s.cmd.ErrOrStderr(), "warning:", printable.String(text))
}

// warnOfAbsentBrokers warns about brokers that didn't respond when the command connected.
func (s *session) warnOfAbsentBrokers() {
	if absent := s.Absent(); len(absent) > 0 {
		s.warn("no answer from the brokers %v, so this result may be incomplete or out of date", absent)
	}
}

// tolerateOutage prints a warning and returns nil if err was caused by an outage. It returns any other error
// unchanged.
func (s *session) tolerateOutage(err error, consequence string) error {
	if !client.IsOutage(err) {
		return err
	}
	s.warn("%s: %v", consequence, err)
	return nil
}

// checkListing warns if a list of groups or transactions may be incomplete. err is the result of the list request.
// The list can be incomplete even if err is nil: while a partition of the coordinators' topic is offline, no broker
// reports the entries stored in it.
func (s *session) checkListing(ctx context.Context, err error, what, topic string) error {
	if err != nil {
		return s.tolerateOutage(err, what+" may be missing")
	}
	offline, err := s.hasOfflinePartitions(ctx, topic)
	if offline {
		s.warn("%s may be missing, because partitions of %s are offline: `leat cluster brokers` shows why", what, topic)
	}
	return err
}

// hasOfflinePartitions reports whether a topic that the user may see has partitions without a reachable leader.
func (s *session) hasOfflinePartitions(ctx context.Context, topic string) (bool, error) {
	topics, err := s.Topics(ctx) // list all topics, because asking by name requires permission on the topic
	t := topics[topic]
	return t != nil && len(inspect.Available(s.Client, t)) < len(t.Partitions), err
}

// printProblems writes problems to standard error, so that scripts can still parse standard output.
func (s *session) printProblems(problems ...inspect.Problem) {
	out := s.cmd.ErrOrStderr()
	for _, p := range problems {
		fmt.Fprintf(out, "\n%s: %s\n", p.Severity, printable.String(p.Title))
		if p.Detail != "" {
			fmt.Fprintln(out, " ", printable.String(p.Detail))
		}
		fmt.Fprintln(out, " ", printable.String(p.Action))
	}
}
