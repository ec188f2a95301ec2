package command

import (
	"context"
	"fmt"
	"slices"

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

// Warn writes a warning to standard error.
func (s *Session) Warn(format string, args ...any) {
	text := Plain(fmt.Errorf(format, args...)).Error()
	s.warning.Lock()
	defer s.warning.Unlock()
	fmt.Fprintln(s.Cmd.ErrOrStderr(), "warning:", printable.String(text))
}

// warnOfAbsentBrokers warns about brokers that didn't respond when the command connected.
func (s *Session) warnOfAbsentBrokers() {
	if absent := s.Absent(); len(absent) > 0 {
		s.Warn("no answer from the brokers %v, so this result may be incomplete or out of date", absent)
	}
}

// TolerateOutage prints a warning and returns nil if err was caused by an outage. It returns any other error
// unchanged.
func (s *Session) TolerateOutage(err error, consequence string) error {
	if !client.IsOutage(err) {
		return err
	}
	s.Warn("%s: %v", consequence, err)
	return nil
}

// CheckListing warns if a list of groups or transactions may be incomplete. err is the result of the list request.
// The list can be incomplete even if err is nil: while a partition of the coordinators' topic is offline, no broker
// reports the entries stored in it.
func (s *Session) CheckListing(ctx context.Context, err error, what, topic string) error {
	if err != nil {
		return s.TolerateOutage(err, what+" may be missing")
	}
	offline, err := s.HasOfflinePartitions(ctx, topic)
	if offline {
		s.Warn("%s may be missing, because partitions of %s are offline: `leat cluster brokers` shows why", what, topic)
	}
	return err
}

// HasOfflinePartitions reports whether a topic that the user may see has partitions without a reachable leader.
func (s *Session) HasOfflinePartitions(ctx context.Context, topic string) (bool, error) {
	topics, err := s.Topics(ctx) // list all topics, because asking by name requires permission on the topic
	t := topics[topic]
	return t != nil && len(inspect.Available(s.Client, t)) < len(t.Partitions), err
}

// WarnOfUnknownLag warns if the end of one of a group's partitions is unknown.
func (s *Session) WarnOfUnknownLag(group *inspect.Group) {
	if slices.ContainsFunc(group.Offsets, func(o inspect.GroupOffset) bool { return o.End == nil }) {
		s.Warn("the lag of %s is unknown in partitions that are unavailable or deleted", group.Group)
	}
}
