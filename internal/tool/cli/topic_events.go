package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/state"
)

// protectEvents returns an error that ends with advice if a stream app keeps its events in an affected topic. The app checks such a topic only
// when it starts, which would be too late. Apps whose plans the user may not read are not found.
func (s *session) protectEvents(ctx context.Context, affected func(topic string) bool, advice string) error {
	apps, _ := s.findApps(ctx)
	for _, app := range apps {
		manifest, _ := plantopic.ReadManifest(ctx, s.Client, app)
		if manifest == nil {
			continue
		}
		for _, store := range slices.Concat(manifest.Stores, manifest.RetiredStores) {
			if store.Kind == state.Events.String() && affected(store.Changelog) {
				return fmt.Errorf("nothing was changed, because topic %s has the events of app %s, which cannot be computed again: %s", store.Changelog, app, advice)
			}
		}
	}
	return nil
}

// mayDeleteRecords reports whether a change of settings can make a topic that keeps all records delete some.
func mayDeleteRecords(set map[string]string, remove []string) bool {
	for name, keeping := range map[string]string{"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete"} {
		if value, changed := set[name]; changed && value != keeping || slices.Contains(remove, name) {
			return true
		}
	}
	return false
}
