package startup

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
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

// findReset reports whether the app was reset or restored since the state directory was last used.
//
// A replaced changelog is normally alarming, because it means that state was lost. After a reset it is expected, for
// every store in every process. The stores are rebuilt either way, so the result only decides
// between one log line and a warning per store.
func (d *Deployer) findReset() bool {
	dir := d.StateDir
	if dir == "" {
		return false
	}
	last := readOrigin(dir)
	now := origin{App: d.App, Cluster: d.IDs.Cluster(), ID: plantopic.TopicID(d.result.origin)}
	now.Plan = plantopic.ManifestID(d.IDs.LastID(plan.ManifestTopicName(d.App)).Topic)
	if last == now {
		return false
	}
	path := filepath.Join(dir, originFile)
	content, err := json.Marshal(now)
	if err == nil {
		err = os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		d.Log.Warn().Err(err).Str("file", path).Msg("saving the origin of the state failed; after a reset, the app will warn about each of its stores")
	}
	hasOrigin := d.result.origin != [16]byte{} // otherwise somebody has deleted the plan topic
	isReset := last.App == now.App && last.Cluster == now.Cluster && last.ID != now.ID && hasOrigin
	if isReset {
		d.Log.Info().Str("directory", dir).Msg("the app was reset or restored, so its stores in the state directory start over")
	}
	return isReset
}
