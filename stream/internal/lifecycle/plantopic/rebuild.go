package plantopic

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// readRebuildHistory reads the facts that decide whether an app's stores can be rebuilt.
func readRebuildHistory(ctx context.Context, c *client.Client, running, program *manifest.Manifest, o CompareOptions) (*deploy.History, error) {
	app := running.App
	previousHasLeft := o.Admitted && deploy.Structure(running) != deploy.Structure(program)
	commits, err := ReadCommits(ctx, c, app, previousHasLeft)
	if err != nil {
		return nil, err
	}
	h := &deploy.History{Commits: commits, Pending: o.Pending, AtLeastOnce: o.AtLeastOnce}
	inputs := slices.Compact(slices.Sorted(slices.Values(append(running.InputTopics(), program.InputTopics()...))))
	h.Losses, err = ReadLosses(ctx, c, running, inputs, commits)
	if err != nil {
		return nil, err
	}
	h.LostDeletions, err = lostDeletions(ctx, c, running)
	if err != nil {
		return nil, err
	}
	h.LostTombstones, err = lostTombstones(ctx, c, running, h.Losses)
	if err != nil {
		return nil, err
	}
	h.Starts, err = ListOffsets(ctx, c, inputs, client.EarliestOffset)
	if err != nil {
		return nil, err
	}
	var rebuilt deploy.Commits
	if o.Pending != nil {
		rebuilt, err = ReadCommits(ctx, c, plan.RebuildApp(app, o.Pending.ID), false)
		if err != nil {
			return nil, err
		}
		for _, topic := range o.Pending.Seeds.Resumed { // the rebuild hasn't read these from their beginning
			delete(rebuilt, topic)
		}
	}
	h.FindTruncations(rebuilt)
	h.Records = countProcessed(h.Starts, commits)
	if running.IsRecorded() { // otherwise the deploy may create the plan topic, which would change the incarnation
		h.Incarnation, err = readIncarnation(ctx, c, app)
	}
	h.Incarnation += executableSum()
	return h, err
}

// ListOffsets returns each partition's [client.EarliestOffset] or [client.LatestOffset], for those of the topics that exist. The
// latest offsets are the last stable ones. On error, it returns a partial result.
func ListOffsets(ctx context.Context, c *client.Client, names []string, which int64) (plan.Offsets, error) {
	topics, err := c.FindTopics(ctx, names)
	if err != nil {
		return nil, err
	}
	var partitions []client.Partition
	for _, topic := range topics {
		partitions = append(partitions, topic.All()...)
	}
	offsets, err := c.ListOffsets(ctx, partitions, which, true)
	all := plan.Offsets{}
	for p, offset := range offsets {
		all.Set(p.Topic, p.Partition, offset)
	}
	return all, err
}

// countProcessed returns, for each input, the number of retained offsets that the app has already processed.
func countProcessed(starts plan.Offsets, commits deploy.Commits) map[string]int64 {
	records := map[string]int64{}
	for topic := range starts {
		for partition, commit := range commits[topic] {
			records[topic] += max(0, commit.Offset-starts.At(topic, int32(partition)))
		}
	}
	return records
}

// checkHistoryOutputs refuses the deploy if a new WithHistory output already has records, which the rebuild could
// duplicate. Records from an earlier attempt at the same rebuild are allowed.
func checkHistoryOutputs(ctx context.Context, c *client.Client, compared *deploy.Comparison) error {
	r := compared.Rebuild
	if r == nil || len(r.Outputs) == 0 {
		return nil
	}
	rebuild := plan.RebuildApp(compared.App, r.ID)
	if begun, err := ReadManifest(ctx, c, rebuild); err != nil || begun != nil {
		return err // the app's user normally may not read its outputs, and the broker would audit the attempt
	}
	written, err := FirstWritten(ctx, c, compared.App, r.Outputs)
	if err != nil || written == "" {
		return err
	}
	begun, err := ReadManifest(ctx, c, rebuild) // another process may have begun it meanwhile
	if err == nil && begun == nil {
		compared.RefuseHistory(written)
	}
	return err
}

// executableSum identifies this build of the program. If a user aborts a rebuild, fixes a function and deploys the same
// version number again, the rebuild must start over. It returns "" if the program may not read its own file.
var executableSum = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, file); err != nil {
		return ""
	}
	return fmt.Sprint(sum.Sum32())
})

// readIncarnation returns a string that changes whenever the app is reset or restored. It also changes if the app
// is removed and then created again.
func readIncarnation(ctx context.Context, c *client.Client, app string) (string, error) {
	log := NewLog(c, app)
	r, err := log.Read(ctx)
	return fmt.Sprint(log.seen.topicID, r.Origin.ID), err
}

// CheckNotAdopted returns an error if an app ID belongs to a rebuild whose changelogs its app has adopted.
func CheckNotAdopted(ctx context.Context, c *client.Client, id string) error {
	app, isRebuild := plan.RebuildOwner(id)
	if !isRebuild {
		return nil
	}
	owner, err := ReadManifest(ctx, c, app)
	for _, rebuild := range owner.Rebuilds() {
		if plan.RebuildApp(app, rebuild) == id {
			return fmt.Errorf("this is a finished rebuild, and its stores now belong to app %q: start that app, which will delete the rest", app)
		}
	}
	return err
}
