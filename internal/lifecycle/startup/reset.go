package startup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/state"
)

// originFile is the file in the state directory that records the ID of the plan topic it was last used with. It isn't
// synced, because losing it only causes extra warnings at the next start.
const originFile = "origin.json"

// origin is the content of originFile.
type origin struct {
	App, Cluster, Plan string
	// Reset lists the topics that replaced the stores' changelogs in the last reset. The list is saved because an old
	// store is opened only when its task returns to this process, which may be several starts later.
	Reset ResetTopics
}

// ResetTopics lists the IDs of topics that were created after an app reset.
type ResetTopics []string

// Has reports whether r contains the topic.
func (r ResetTopics) Has(topic state.LogID) bool {
	return slices.Contains(r, plantopic.TopicID(topic.Topic))
}

// findReset detects whether the app was reset since the state directory was last used. ran says whether the plan
// topic existed at startup.
//
// A replaced changelog is normally alarming, because it means that state was lost. After a reset it is expected, for
// every store in every process. A reset can be recognized because it also replaces the plan topic. The stores are
// rebuilt either way, so the result only decides between one log line and a warning per store.
func (d *Deployer) findReset(ctx context.Context, ran bool) (ResetTopics, error) {
	dir := d.cfg.StateDir
	if dir == "" || d.result.PlanID().Topic == [16]byte{} {
		return nil, nil
	}
	path := filepath.Join(dir, originFile)
	var last origin
	if content, err := os.ReadFile(path); err != nil || json.Unmarshal(content, &last) != nil {
		last = origin{}
	}
	now := origin{App: d.app, Cluster: d.ids.Cluster(), Plan: plantopic.TopicID(d.result.PlanID().Topic)}
	if last.App == now.App && last.Cluster == now.Cluster {
		if last.Plan == now.Plan {
			return last.Reset, nil
		}
		byHand, err := d.deletedByHand(ctx, ran)
		if err != nil {
			return nil, err
		}
		if !byHand {
			_, _, changelogs := d.topics.Plan().Topics(d.app)
			now.Reset = ResetTopics{now.Plan} // stores without a changelog are tagged with the plan topic's ID
			for _, name := range changelogs {
				now.Reset = append(now.Reset, plantopic.TopicID(d.ids.LastID(name).Topic))
			}
			d.log.Info().Str("directory", dir).Msg("the app was reset or restored, so its stores in the state directory start over")
		}
	}
	content, err := json.Marshal(now)
	if err == nil {
		err = os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		d.log.Warn().Err(err).Str("file", path).Msg("saving the id of the plan failed; after a reset, the app will warn about each of its stores")
	}
	return now.Reset, nil
}

// deletedByHand reports whether the plan topic was deleted without a reset. A reset would also have replaced the
// tasks' committed offsets. If those offsets remain, the app won't reread the input that its lost state came from.
func (d *Deployer) deletedByHand(ctx context.Context, ran bool) (bool, error) {
	if ran {
		return false, nil
	}
	committed, err := plantopic.ReadOffsets(ctx, d.client, d.app)
	if err != nil {
		return false, fmt.Errorf("read the committed offsets: %w", err)
	}
	for _, offset := range committed {
		if offset.Checkpoint.Task.Commits > 0 {
			return true, nil
		}
	}
	return false, nil
}
