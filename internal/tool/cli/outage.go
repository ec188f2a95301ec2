package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// inspects reports whether a command only shows the current state. During an outage such a command doesn't wait for the
// cluster to recover. It prints what is known, and says on the standard error what is missing.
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

// warn writes a warning to the standard error.
func (s *session) warn(format string, args ...any) {
	text := plainError{fmt.Errorf(format, args...)}.Error()
	s.warning.Lock()
	defer s.warning.Unlock()
	fmt.Fprintln(s.cmd.ErrOrStderr(), "warning:", printable.String(text))
}

// warnOfAbsentBrokers names the brokers that missed the roll call.
func (s *session) warnOfAbsentBrokers() {
	if absent := s.Absent(); len(absent) > 0 {
		s.warn("no answer from the brokers %v, so this result may be incomplete or out of date", absent)
	}
}

// tolerateOutage turns an error that an outage has caused into a warning about its consequence. It returns other errors.
func (s *session) tolerateOutage(err error, consequence string) error {
	if !client.IsOutage(err) {
		return err
	}
	s.warn("%s: %v", consequence, err)
	return nil
}

// checkListing takes the error of a request that lists groups or transactions, and warns if the list may be incomplete. That
// also happens without an error: if a partition of the coordinators' topic is offline, no broker lists its entries.
func (s *session) checkListing(ctx context.Context, err error, what, topic string) error {
	if err != nil {
		return s.tolerateOutage(err, what+" may be missing")
	}
	topics, err := s.Topics(ctx) // asking for the topic by name would need a permission for it
	if t := topics[topic]; t != nil && len(inspect.Available(s.Client, t)) < len(t.Partitions) {
		s.warn("%s may be missing, because partitions of %s are offline: `leat cluster brokers` shows why", what, topic)
	}
	return err
}

// printProblems writes problems to the standard error, so that scripts can still parse the output.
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
