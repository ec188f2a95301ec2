package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// CheckAddPartitions refuses to add partitions to a topic that can't be recomputed, and warns of the apps that read the
// topics. If yes is set, it only warns.
func (Apps) CheckAddPartitions(ctx context.Context, s *command.Session, names []string, total int, yes bool) error {
	if found := findDatabases(ctx, s, names...); len(found) > 0 && !yes {
		return found[0].refusal("programs that use it would not start with a different partition count; use --yes to add partitions anyway")
	}
	return warnOfApps(ctx, s, names, total, yes)
}

// warnOfApps explains how adding partitions will affect the stream apps that read the topics. It returns an error if
// an app would lose access to its state, unless the user confirms.
func warnOfApps(ctx context.Context, s *command.Session, names []string, total int, yes bool) error {
	topics, err := s.Topics(ctx)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return topics[name] == nil || len(topics[name].Partitions) >= total // skip topics that the cluster will refuse to grow
	})
	if len(names) == 0 {
		return nil
	}
	out := s.Cmd.ErrOrStderr()
	readers, err := appsThatRead(ctx, s, topics, names, total)
	if err != nil { // only warn: the user may be allowed to add partitions but not to read plans
		fmt.Fprintf(out, "warning: some stream apps could not be checked: %v\n", err)
	}
	split := false
	for _, r := range readers {
		if len(r.stores) == 0 {
			fmt.Fprintf(out, "note: app %s reads topic %s and will also read the new partitions\n", r.app, r.topic)
			continue
		}
		split = true
		if r.more.Entity != "" {
			fmt.Fprintf(out, `warning: topic %s belongs to entity %s, and app %s can't run with more partitions until it is rescaled.
  A rescale adds the partitions by itself: %s.
`, r.topic, r.more.Entity, r.app, r.more.Rescale())
			continue
		}
		if r.more.Permanent {
			fmt.Fprintf(out, `warning: app %s keeps permanent state in the partitions of topic %s: %s.
  With %d partitions, many keys would lose their state. A reset does not repair that, and partitions cannot be removed.
`, r.app, r.topic, strings.Join(r.stores, ", "), total)
			continue
		}
		fmt.Fprintf(out, `warning: the state of app %s is partitioned by topic %s, which has %d partitions: %s.
  With %d partitions, the state of many keys would be in the wrong partition, so the app stops with an error.
`, r.app, r.topic, len(topics[r.topic].Partitions), strings.Join(r.stores, ", "), total)
		printWaysOut(out, r, len(topics[r.topic].Partitions), total)
	}
	if !split || yes || terminal.Confirm(ctx, s.Cmd.InOrStdin(), out, "Add partitions anyway?") {
		return nil
	}
	return errors.New("nothing was changed, because a stream app would lose access to its state: use --yes to add partitions anyway")
}

// printWaysOut prints the options for keeping an app running after its input gains partitions.
func printWaysOut(out io.Writer, r appReader, from, to int) {
	multiple := (to/from + 1) * from
	switch {
	case r.more.NoRescale == "":
		fmt.Fprintf(out, "  To move the state, add the partitions, %s.\n", r.more.Rescale())
	case r.rescales:
		fmt.Fprintf(out, "  To move the state, choose a multiple of %d, such as %d. The program's --rescale option works only for multiples.\n", from, multiple)
	default:
		fmt.Fprintf(out, "  A rescale cannot move the state, because %s.\n", r.more.NoRescale)
	}
	if !r.more.Repartition {
		fmt.Fprintf(out, "  The app can only start over, with \"leat app reset %s\".\n", r.app)
		return
	}
	fmt.Fprintf(out, `  To keep it where it is, put a Repartition before these stores and start the new program before you add partitions.
  After "leat app reset %s" the app needs that Repartition too, because the older records of a key stay in their partition.
`, r.app)
}

// appReader is a stream app that reads a topic.
type appReader struct {
	app, topic string
	stores     []string // stores that are co-partitioned with the topic
	more       deploy.MorePartitions
	rescales   bool // whether the app could be rescaled to a multiple of the partition count
}

// appsThatRead finds the stream apps, running or not, that read any of the named topics. It may return a partial list
// along with an error.
func appsThatRead(ctx context.Context, s *command.Session, topics map[string]*client.Topic, names []string, total int) ([]appReader, error) {
	apps, err := findApps(ctx, s)
	failed := []error{err}
	var readers []appReader
	for _, app := range apps {
		m, err := plantopic.ReadManifest(ctx, s.Client, app)
		failed = append(failed, err)
		if m == nil {
			m = &manifest.Manifest{} // a reset has deleted the app's plan
		}
		committed, err := s.CommittedSoFar(ctx, app, nil)
		failed = append(failed, err)
		for _, name := range names {
			stores, reads := readsFrom(m, name)
			for p := range committed {
				reads = reads || p.Topic == name
			}
			if reads {
				from := int32(len(topics[name].Partitions))
				more := deploy.NewMorePartitions(m, name, from, int32(total))
				readers = append(readers, appReader{app, name, stores, more, deploy.NewMorePartitions(m, name, from, 2*from).NoRescale == ""})
			}
		}
	}
	return readers, errors.Join(failed...)
}

// readsFrom reports whether an app reads a topic, and which of the app's stores are co-partitioned with it.
func readsFrom(m *manifest.Manifest, topic string) (stores []string, reads bool) {
	for _, s := range m.Stores {
		if s.Changelog == topic || slices.Contains(s.Sources, topic) {
			stores = append(stores, s.Name)
		}
	}
	reads = len(stores) > 0 || slices.Contains(m.ReadTopics(), topic)
	return stores, reads
}
