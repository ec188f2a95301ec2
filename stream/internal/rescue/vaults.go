package rescue

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/entity/catalog"
)

// Vault is an open vault, as the app in the same process sees it. A vault is opened with a configuration and not with
// an app, so the two find each other through a list that the whole process shares.
type Vault struct {
	Topic string
	// App and Bootstrap come from the vault's configuration. If App is "", the vault belongs to all of the process's apps
	// on that cluster.
	App       string
	Bootstrap []string
	// Check asks the cluster, and returns the topic's loss or nil. WriteCopy writes the keys in the format of an export.
	Check     func(context.Context) *catalog.Loss
	WriteCopy func(io.Writer) error

	closedAt time.Time // guarded by vaults.mu
}

// ExportVault and ImportVault are personal.Export and personal.Import, and config is a stream.Config. Package personal
// sets these variables, so that a program without a vault needn't link it.
var (
	ExportVault func(ctx context.Context, config any, topic string, to io.Writer) (int64, error)
	ImportVault func(ctx context.Context, config any, topic string, lines io.Reader) (int64, error)
)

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
func VaultsOf(app string, bootstrap []string, since time.Time) (found []*Vault) {
	vaults.mu.Lock()
	defer vaults.mu.Unlock()
	for _, v := range vaults.all {
		belongs := slices.Equal(v.Bootstrap, bootstrap) && (v.App == "" || v.App == app)
		isCurrent := v.closedAt.IsZero() || v.closedAt.After(since)
		if belongs && isCurrent {
			found = append(found, v)
		}
	}
	return found
}
