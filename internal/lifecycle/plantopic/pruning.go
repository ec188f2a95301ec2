package plantopic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
)

// A prune deletes unused topics while the app may be running, so a rollback can start using one of them at any moment.
// Both sides write to the plan topic first and read it afterwards, so at least one of them sees the other:
//
//   - The prune announces its topics, reads the manifest again, and deletes only the topics that are still unused.
//     Then it withdraws the announcement.
//   - A starting program is refused while one of its topics is announced. After recording its manifest, it also looks
//     for announcements made since its comparison, and restores the previous manifest if one names its topics.

// ErrPruning means that a program needs a topic that a prune has announced.
var ErrPruning = errors.New("a prune is deleting a topic that the program needs")

// pruning announces the topics that a prune will delete. An empty list withdraws the previous announcement.
type pruning struct {
	Topics []string `json:"topics"`
}

func pruningKey(app string) string { return app + "/pruning" }

// WritePruning announces the topics that a prune is about to delete, in place of any earlier announcement.
func WritePruning(ctx context.Context, c *client.Client, app string, topics []string, now time.Time) error {
	value, err := json.Marshal(pruning{Topics: topics})
	if err != nil {
		return err
	}
	return Write(ctx, c, app, pruningKey(app), value, now)
}

// readPrunings returns the announcements from an offset on, oldest first.
func readPrunings(ctx context.Context, c *client.Client, app string, from int64) ([]pruning, error) {
	values, _, err := Values(ctx, c, app, pruningKey(app), from)
	if err != nil {
		return nil, err
	}
	found := make([]pruning, len(values))
	for i, value := range values {
		if err := json.Unmarshal(value, &found[i]); err != nil {
			return nil, fmt.Errorf("topic %q: invalid record with the key %q: %w", plan.ManifestTopicName(app), pruningKey(app), err)
		}
	}
	return found, nil
}

// check returns an [ErrPruning] if a program uses one of the announced topics.
func (p pruning) check(program *deploy.Manifest) error {
	i := slices.IndexFunc(p.Topics, program.Uses)
	if i < 0 {
		return nil
	}
	return fmt.Errorf("%w, %s: let `leat app prune %s` finish, or repeat it if it was interrupted, and then start the program again",
		ErrPruning, p.Topics[i], program.App)
}

// checkNotPruning returns an [ErrPruning] if one of a program's topics is announced now.
func checkNotPruning(ctx context.Context, c *client.Client, program *deploy.Manifest) error {
	found, err := readPrunings(ctx, c, program.App, 0)
	if err != nil || len(found) == 0 {
		return err
	}
	return found[len(found)-1].check(program)
}

// CheckNotPrunedSince returns an [ErrPruning] if one of a program's topics was announced at or after an offset of the
// plan topic, even if that prune has finished.
func CheckNotPrunedSince(ctx context.Context, c *client.Client, program *deploy.Manifest, offset int64) error {
	found, err := readPrunings(ctx, c, program.App, offset)
	if err != nil {
		return err
	}
	for _, announced := range found {
		if err := announced.check(program); err != nil {
			return err
		}
	}
	return nil
}

// UnusedTopics returns those of a manifest's unused topics that still exist. The manifest may be nil.
func UnusedTopics(ctx context.Context, c *client.Client, m *deploy.Manifest) ([]string, error) {
	if m == nil {
		return nil, nil
	}
	names := m.UnusedTopics()
	if len(names) == 0 {
		return nil, nil
	}
	existing, err := c.Topics(ctx, names...)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(name string) bool { return existing[name] == nil }), nil
}
