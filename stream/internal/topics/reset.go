package topics

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/state"
)

// originFile is the file in the state directory that names the plan topic with which the directory was used last. It is not
// synced: without it, the next start only logs more warnings.
const originFile = "origin.json"

// origin is the content of originFile.
type origin struct {
	App, Cluster, Plan string
	// Reset are the topics that had replaced those of the stores when this directory last noticed a reset. They stay in the
	// file, because an old store is only opened when its task comes to this process, perhaps several starts later.
	Reset ResetTopics
}

// ResetTopics are the ids of topics that were created after a reset of the app.
type ResetTopics []string

// Has reports whether a topic is one of them.
func (r ResetTopics) Has(topic state.LogID) bool {
	return slices.Contains(r, plantopic.TopicID(topic.Topic))
}

// findReset finds out whether the app was reset since the state directory was used. ran reports whether the plan topic was there at the start.
//
// A store whose changelog was replaced is normally alarming, because the app has lost state. After a reset it is expected, in
// every store of every process. The two differ in the plan topic, which a reset replaces too. The result only chooses between
// one line in the log and a warning for each store: the stores are rebuilt in both cases.
func (m *Manager) findReset(ctx context.Context, ran bool) (ResetTopics, error) {
	dir := m.cfg.StateDir
	if dir == "" || m.PlanID().Topic == [16]byte{} {
		return nil, nil
	}
	path := filepath.Join(dir, originFile)
	var last origin
	if content, err := os.ReadFile(path); err != nil || json.Unmarshal(content, &last) != nil {
		last = origin{}
	}
	now := origin{App: m.app, Cluster: m.ids.cluster, Plan: plantopic.TopicID(m.PlanID().Topic)}
	if last.App == now.App && last.Cluster == now.Cluster {
		if last.Plan == now.Plan {
			return last.Reset, nil
		}
		byHand, err := m.deletedByHand(ctx, ran)
		if err != nil {
			return nil, err
		}
		if !byHand {
			_, _, changelogs := m.plan.Topics(m.app)
			now.Reset = ResetTopics{now.Plan} // stores without a changelog belong to the plan topic
			for _, name := range changelogs {
				now.Reset = append(now.Reset, plantopic.TopicID(m.LastID(name).Topic))
			}
			m.log.Info().Str("directory", dir).Msg("the app was reset or restored, so its stores in the state directory start over")
		}
	}
	content, err := json.Marshal(now)
	if err == nil {
		err = os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		m.log.Warn().Err(err).Str("file", path).Msg("saving the id of the plan failed; after a reset, the app will warn about each of its stores")
	}
	return now.Reset, nil
}

// deletedByHand reports whether the plan topic was missing at the start although the group still has offsets that tasks have
// committed. A reset replaces those. Without one, the app continues behind the input from which its lost state was computed.
func (m *Manager) deletedByHand(ctx context.Context, ran bool) (bool, error) {
	if ran {
		return false, nil
	}
	committed, err := plantopic.ReadOffsets(ctx, m.client, m.app)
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
