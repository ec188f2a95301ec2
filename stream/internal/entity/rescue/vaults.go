package rescue

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
)

// Cluster identifies the cluster that a vault or an app uses.
type Cluster struct {
	ID        string
	Bootstrap []string
}

// ClusterOf asks for the cluster's ID.
func ClusterOf(ctx context.Context, c *client.Client, bootstrap []string) (Cluster, error) {
	id, err := c.ClusterID(ctx)
	return Cluster{id, bootstrap}, err
}

// matches also accepts equal addresses, because an export must find the vaults of a cluster that was wiped and has a
// new ID.
func (c Cluster) matches(other Cluster) bool {
	hasSameID := c.ID != "" && c.ID == other.ID
	return hasSameID || slices.Equal(c.Bootstrap, other.Bootstrap)
}

// Vault is an open vault, as the app in the same process sees it. A vault is opened with a configuration and not with
// an app, so the two find each other through a list that the whole process shares.
type Vault struct {
	// Topic and ID are the name and the ID of the vault's topic.
	Topic, ID string
	// App and Cluster come from the vault's configuration. If App is "", the vault belongs to all of the process's apps
	// on that cluster.
	App     string
	Cluster Cluster
	// Check asks the cluster, and returns the topic's loss or nil. Loss returns the last check's result.
	Check func(context.Context) *catalog.Loss
	Loss  func() *catalog.Loss
	// WriteCopy writes the keys in the format of an export.
	WriteCopy func(io.Writer) error

	closedAt time.Time // guarded by vaults.mu
}

var vaults struct {
	mu  sync.Mutex
	all []*Vault
}

// Register makes the vault known to the process's apps and exports.
func (v *Vault) Register() {
	vaults.mu.Lock()
	defer vaults.mu.Unlock()
	vaults.all = append(vaults.all, v)
}

// Unregister is called when the vault is closed. If its topic is lost, the apps that are running now will keep the
// vault, because a function that fails on the loss is likely to close the vault as it returns.
func (v *Vault) Unregister(isLost bool) {
	vaults.mu.Lock()
	defer vaults.mu.Unlock()
	if !isLost {
		vaults.all = slices.DeleteFunc(vaults.all, func(other *Vault) bool { return other == v })
	} else if v.closedAt.IsZero() {
		v.closedAt = time.Now()
	}
}

// VaultsOf returns an app's vaults in this process, except for those that were closed before since.
func VaultsOf(app string, cluster Cluster, since time.Time) (found []*Vault) {
	vaults.mu.Lock()
	defer vaults.mu.Unlock()
	for _, v := range vaults.all {
		belongs := v.Cluster.matches(cluster) && (v.App == "" || v.App == app)
		isCurrent := v.closedAt.IsZero() || v.closedAt.After(since)
		if belongs && isCurrent {
			found = append(found, v)
		}
	}
	return found
}

// WriteLost writes the keys of those vaults that have lost a topic.
func WriteLost(ctx context.Context, w io.Writer, vaults []*Vault, topic string) error {
	for _, v := range vaults {
		if v.Topic == topic && v.Check(ctx) != nil {
			if err := v.WriteCopy(w); err != nil {
				return err
			}
		}
	}
	return nil
}
