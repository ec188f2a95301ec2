package startup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// Committed offsets stop matching the app's state if another program sets them, or if they expire (see forgotten.go).

// checkHistory returns an error unless the app's state is consistent with its committed offsets.
func (c *Checker) checkHistory(ctx context.Context) error {
	if err := plantopic.CheckHistory(ctx, c.Client, c.Topics.Manifest()); err != nil {
		return err
	}
	return c.checkSetByOthers(ctx)
}

// checkSetByOthers returns an error if another program, such as kafka-consumer-groups.sh, has replaced any offset of an
// input that feeds a store. Setting offsets is allowed while the stores are still empty.
func (c *Checker) checkSetByOthers(ctx context.Context) error {
	if c.AcceptLostRecords {
		return nil
	}
	committed, err := plantopic.ReadOffsets(ctx, c.Client, c.App)
	if err != nil {
		return err
	}
	mine := c.Topics.Manifest()
	feeds := mine.StateByInput(nil)
	for _, topic := range mine.InputTopics() {
		if !committed.HasForeign(topic) {
			continue
		}
		if err := c.checkKeptInput(ctx, topic); err != nil {
			return err
		}
		replaced, err := c.offsetReplaced(ctx, recomputableChangelogs(mine, feeds[topic]))
		if err != nil {
			return err
		}
		if replaced {
			return &report.HistoryError{
				What: fmt.Sprintf("another program has set the offsets of topic %s, which feeds the state of %q, "+
					"so records could count twice or not at all", topic, feeds[topic]),
				Do: fmt.Sprintf("start the app over with `leat app reset %s`; to continue there with the present state, start once with "+
					"--accept-lost-records (Config.AcceptLostRecords)", c.App),
			}
		}
	}
	return nil
}

// recomputableChangelogs returns the changelogs of some operators' stores, except for Permanent ones.
func recomputableChangelogs(m *manifest.Manifest, operators []string) []string {
	owners := slices.Clone(operators)
	for _, o := range m.Operators {
		if o.Store == "" && slices.Contains(operators, o.Name) {
			owners = append(owners, o.Inputs...) // a processor's stores are among its inputs
		}
	}
	return manifest.ChangelogsWhere(m.Stores, func(s *manifest.Store) bool { return s.IsReplaceable() && slices.Contains(owners, s.Operator) })
}

// checkKeptInput returns an error if another program's offset in a topic affects a Permanent store. A reset can't repair that,
// because it keeps both the store and the offset.
func (c *Checker) checkKeptInput(ctx context.Context, topic string) error {
	var names, changelogs []string
	for _, s := range c.Topics.Manifest().StoresOfKeptInput(topic) {
		if s.Changelog != "" {
			names = append(names, s.Name)
			changelogs = append(changelogs, s.Changelog)
		}
	}
	if replaced, err := c.offsetReplaced(ctx, changelogs); err != nil || !replaced {
		return err
	}
	return &report.HistoryError{
		What: fmt.Sprintf("another program has set the offsets of topic %s, which feeds the stores %q, "+
			"and a reset can't recompute a Permanent store", topic, names),
		Do: "if you know their previous values, set the offsets back with the program that changed them; " +
			"then start once with --accept-lost-records " +
			"(Config.AcceptLostRecords); the stores keep their contents, so an earlier offset will count records twice, " +
			"and a later one will skip records",
	}
}

// offsetReplaced reports whether some changelogs already held state when another program set an offset.
func (c *Checker) offsetReplaced(ctx context.Context, changelogs []string) (bool, error) {
	written, err := plantopic.FirstWritten(ctx, c.Client, c.App, changelogs)
	if err != nil || written == "" {
		return false, err
	}
	// Other programs can only set the offsets of a stopped app. So a running process has passed this check with the same
	// offsets, and some of its tasks just haven't committed yet.
	group, err := c.Client.DescribeGroup(ctx, c.App)
	if err != nil {
		return false, err
	}
	running := len(group.Members) > 0 && strings.HasPrefix(group.Protocol, assign.Protocol)
	return !running, nil
}

// compareHistory adds a refusal to compared if no program could safely resume from the app's state and offsets.
func (c *Checker) compareHistory(ctx context.Context, compared *deploy.Comparison, commits deploy.Commits) error {
	if err := plantopic.CompareHistory(ctx, c.Client, compared); err != nil || compared.Running == nil || compared.Refusal != "" {
		return err
	}
	err := c.checkSetByOthers(ctx)
	if err == nil {
		err = c.CheckOffsets(ctx)
	}
	if err == nil {
		err = c.checkRestore(ctx, compared.Running, compared.Change, commits)
	}
	if _, refused := errors.AsType[*report.HistoryError](err); refused || errors.Is(err, ErrOffsetsForgotten) {
		compared.Refuse(err.Error())
		return nil
	}
	return err
}
