package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
)

// undeletion makes the groups that were reading a deleted topic continue in its copy.
type undeletion struct {
	*command.Session
	apps Apps
	// fromStart lists the groups that the operator wants to leave without offsets.
	fromStart []string

	copy    command.TopicCopy
	commits map[string]map[client.Partition]client.Offset // by group, with the original's offsets
	// letterWriters holds the apps whose dead letters have been copied. It is nil unless a deletion is being undone.
	letterWriters map[string]bool
}

// prepare finds the topic's readers. It returns an error if one of them couldn't continue exactly where it was.
func (u *undeletion) prepare(ctx context.Context, name string, point offline.BackupPoint) error {
	if err := u.apps.CheckUndelete(ctx, u.Session, name); err != nil {
		return err
	}
	from := point.Topics[name]
	cluster, err := u.ClusterID(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(u.Cmd.ErrOrStderr(), "looking up how far the groups had read when topic %s was deleted\n", name)
	readers, err := from.Readers(cluster)
	if err != nil {
		return fmt.Errorf("%w: to get the records without the groups' offsets, copy to another name", err)
	}
	u.copy = command.TopicCopy{Name: name, OriginalID: from.ID, Partitions: from.Partitions, Cut: slices.Max(from.Starts) > 0}
	u.letterWriters = map[string]bool{}
	u.commits = map[string]map[client.Partition]client.Offset{}
	u.copy.EndOf = func(topic *client.Topic) int64 {
		if then := point.Topics[topic.Name]; then.ID == topic.ID {
			return then.Starts[0] + then.Offsets
		}
		return 0
	}
	obstacles := map[string]error{} // by group
	for _, r := range readers {
		switch {
		case slices.Contains(u.fromStart, r.Group):
		case r.Commit == nil, r.Partition >= from.Partitions:
			obstacles[r.Group] = errors.New("the backup doesn't show how far it had read when this cluster deleted the topic " +
				"(if the group has an open transaction, try again after that has ended)")
		case r.Commit.Offset < from.Starts[r.Partition]:
			obstacles[r.Group] = fmt.Errorf("partition %d had lost records that the group had yet to read", r.Partition)
		default:
			if u.commits[r.Group] == nil {
				u.commits[r.Group] = map[client.Partition]client.Offset{}
			}
			u.commits[r.Group][client.Partition{Topic: name, Partition: r.Partition}] = client.Offset{Offset: r.Commit.Offset, Metadata: r.Commit.Metadata}
		}
	}
	for group, commits := range u.commits {
		if err := u.apps.CheckResume(ctx, u.Session, group, commits, u.copy); err != nil {
			obstacles[group] = err
		}
	}
	if len(obstacles) > 0 {
		return refuseReaders(obstacles, u.fromStart)
	}
	if len(u.commits) == 0 {
		return nil
	}
	if err := u.checkStopped(ctx); err != nil {
		return err
	}
	u.copy.Offset, err = mapOffsets(from)
	return err
}

func refuseReaders(obstacles map[string]error, accepted []string) error {
	groups := slices.Sorted(maps.Keys(obstacles))
	var reasons []string
	for _, group := range groups {
		reasons = append(reasons, fmt.Sprintf("group %q can't continue in the copy: %v", group, obstacles[group]))
	}
	return fmt.Errorf("%s. Copy to another name, or add --from-start %s to let them read the whole copy. "+
		"An app would then write its results a second time. Unless you run `leat app reset`, it would also count records twice",
		strings.Join(reasons, "; "), printable.Arg(strings.Join(slices.Concat(accepted, groups), ",")))
}

// checkStopped returns an error if a reader is running, because it would begin to read the copy at once.
func (u *undeletion) checkStopped(ctx context.Context) error {
	var running []string
	for _, group := range slices.Sorted(maps.Keys(u.commits)) {
		switch described, err := u.DescribeGroup(ctx, group); {
		case errors.Is(err, client.ErrUnknownGroup):
		case err != nil:
			return err
		case len(described.Members) > 0:
			running = append(running, group)
		}
	}
	if len(running) > 0 {
		return fmt.Errorf("the groups %q are running, and would read the copied records a second time: stop them until the copy is complete", running)
	}
	return nil
}

// commit gives the groups their offsets in the copy. It runs before the first record is copied, so a reader that starts
// too early never finds records without its offsets. Apps get placeholders, on which they refuse to start.
func (u *undeletion) commit(ctx context.Context) error {
	if u.copy.Name == "" {
		return nil
	}
	copied, err := u.Topic(ctx, u.copy.Name)
	if err != nil {
		return err
	}
	u.copy.ID = copied.ID
	for _, group := range slices.Sorted(maps.Keys(u.commits)) {
		commits := u.commits[group]
		if err := u.apps.TranslateCheckpoints(commits, u.copy); err != nil {
			return err
		}
		for p, o := range commits {
			commits[p] = client.Offset{Offset: u.copy.Offset(p.Partition, o.Offset), LeaderEpoch: -1, Metadata: o.Metadata}
		}
		if err := u.CommitOffsets(ctx, group, u.apps.WithholdCheckpoints(commits)); err != nil {
			return err
		}
	}
	return nil
}

// release replaces the apps' placeholders, once the copy has all of its records and no others.
func (u *undeletion) release(ctx context.Context) error {
	for _, group := range slices.Sorted(maps.Keys(u.commits)) {
		if commits := u.commits[group]; !maps.Equal(commits, u.apps.WithholdCheckpoints(commits)) {
			if err := u.CommitOffsets(ctx, group, commits); err != nil {
				return err
			}
		}
		fmt.Fprintf(u.Cmd.ErrOrStderr(), "group %s will continue after the records that it has read\n", group)
	}
	return nil
}

// noteLetter takes note of a copied record's app, if the record is a dead letter.
func (u *undeletion) noteLetter(r *record.Record) {
	if app := plan.AppOfLetter(r.Headers); app != "" && u.letterWriters != nil {
		u.letterWriters[app] = true
	}
}

// continueRedrives keeps the copied dead letters from being redriven a second time.
func (u *undeletion) continueRedrives(ctx context.Context, from offline.BackupTopic) (err error) {
	for _, app := range slices.Sorted(maps.Keys(u.letterWriters)) {
		if u.copy.Offset == nil {
			u.copy.Offset, err = mapOffsets(from)
		}
		if err != nil {
			return err
		}
		if err := u.apps.TranslateRedrives(ctx, u.Session, app, u.copy); err != nil {
			return fmt.Errorf("keep the progress of app %q in its dead letters: %w", app, err)
		}
	}
	return nil
}

// offsetRun is a series of records that have consecutive offsets in both the original and the copy.
type offsetRun struct{ original, copied, length int64 }

// mapOffsets reads a topic, and returns a function that counts a partition's committed records below an offset. So an
// offset in a gap becomes that of the next record, and an offset beyond the end becomes the end of the copy.
func mapOffsets(from offline.BackupTopic) (func(partition int32, original int64) int64, error) {
	partitions := make([][]offsetRun, from.Partitions)
	for i := range partitions {
		partitions[i] = []offsetRun{{}}
	}
	err := from.ReadCommitted(func(partition int32, r *record.Record) error {
		runs := partitions[partition]
		if last := &runs[len(runs)-1]; r.Offset == last.original+last.length {
			last.length++
		} else {
			partitions[partition] = append(runs, offsetRun{original: r.Offset, copied: last.copied + last.length, length: 1})
		}
		return nil
	})
	return func(partition int32, original int64) int64 {
		runs := partitions[partition]
		next := sort.Search(len(runs), func(i int) bool { return runs[i].original > original })
		run := runs[max(0, next-1)]
		return run.copied + min(original-run.original, run.length)
	}, err
}
