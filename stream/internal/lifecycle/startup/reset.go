package startup

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// originFile is the file in the state directory that records the ID of the app's last reset or restore. It isn't
// synced, because losing it only causes extra warnings at the next start, as long as the cluster keeps its address.
const originFile = "origin.json"

// origin is the content of originFile.
type origin struct {
	App, Cluster, ID string
	// Plan is the plan topic's ID. Leat 0.2 didn't save it.
	Plan string
	// Reset lists the topics that replaced the stores' changelogs in the last reset. The list is saved because an old
	// store is opened only when its task returns to this process, which may be several starts later.
	Reset ResetTopics
}

// readOrigin returns a state directory's origin, or the zero value if it has none that is readable.
func readOrigin(dir string) (o origin) {
	if content, err := os.ReadFile(filepath.Join(dir, originFile)); err != nil || json.Unmarshal(content, &o) != nil {
		return origin{}
	}
	return o
}

// FindStateDir returns the first of dirs that was last used with the client's cluster. Failing that, it returns one that was
// used with the same plan topic, whose ID survives a restore from a backup, or else "".
func FindStateDir(ctx context.Context, c *client.Client, dirs []string) (found string, err error) {
	cluster, err := c.ClusterID(ctx)
	if err != nil {
		return "", err
	}
	topics, err := c.Topics(ctx)
	for _, dir := range dirs {
		last := readOrigin(dir)
		if last.Cluster == cluster {
			return dir, nil
		}
		if t := topics[plan.ManifestTopicName(last.App)]; t != nil && last.Plan != "" && last.Plan == plantopic.ManifestID(t.ID) {
			found = dir
		}
	}
	return found, err
}

// ResetTopics lists the IDs of topics that were created after an app reset.
type ResetTopics []string

// Has reports whether r contains the topic.
func (r ResetTopics) Has(topic state.LogID) bool {
	return slices.Contains(r, plantopic.TopicID(topic.Topic))
}

// findReset detects whether the app was reset since the state directory was last used.
//
// A replaced changelog is normally alarming, because it means that state was lost. After a reset it is expected, for
// every store in every process. The stores are rebuilt either way, so the result only decides
// between one log line and a warning per store.
func (d *Deployer) findReset() ResetTopics {
	dir := d.cfg.StateDir
	if dir == "" {
		return nil
	}
	path := filepath.Join(dir, originFile)
	last := readOrigin(dir)
	now := origin{App: d.app, Cluster: d.ids.Cluster(), ID: plantopic.TopicID(d.result.origin)}
	now.Plan = plantopic.ManifestID(d.ids.LastID(plan.ManifestTopicName(d.app)).Topic)
	if last.App == now.App && last.Cluster == now.Cluster {
		if last.ID == now.ID && last.Plan == now.Plan {
			return last.Reset
		}
		if last.ID != now.ID && d.result.origin != [16]byte{} { // otherwise somebody has deleted the plan topic
			_, _, changelogs := d.topics.Plan().Topics(d.app)
			now.Reset = ResetTopics{plantopic.TopicID(d.result.PlanID().Topic)} // for the stores without a changelog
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
		d.log.Warn().Err(err).Str("file", path).Msg("saving the origin of the state failed; after a reset, the app will warn about each of its stores")
	}
	return now.Reset
}
