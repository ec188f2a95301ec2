package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

// database describes a topic whose records cannot be computed again.
type database struct {
	topic, contents string
	// keeping are the settings with which the cluster deletes no record that is needed.
	keeping map[string]string
}

var (
	keepingEvents = map[string]string{"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete"}
	keepingVault  = map[string]string{"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"}
)

// refusal returns the error for a command that would damage the topic.
func (d database) refusal(advice string) error {
	return fmt.Errorf("nothing was changed, because topic %s has %s, which cannot be computed again: %s", d.topic, d.contents, advice)
}

// isEndangeredBy reports whether a change of settings can make the cluster delete its records.
func (d database) isEndangeredBy(set map[string]string, remove []string) bool {
	for name, keeping := range d.keeping {
		if value, changed := set[name]; (changed && value != keeping) || slices.Contains(remove, name) {
			return true
		}
	}
	return false
}

// findDatabases returns those of some topics that have the events or the memory of an entity, or the keys of a vault. Programs check such
// a topic only when they start, which would be too late. What the user may not read is not found.
func (s *session) findDatabases(ctx context.Context, names ...string) (found []database) {
	topics, _ := s.Topics(ctx)
	apps, _ := s.findApps(ctx)
	owners := map[string]string{}
	for _, app := range apps {
		if manifest, _ := plantopic.ReadManifest(ctx, s.Client, app); manifest != nil {
			for _, store := range slices.Concat(manifest.Stores, manifest.RetiredStores) {
				if store.Kind == state.Events.String() {
					owners[store.Changelog] = app
				}
			}
		}
	}
	for _, name := range names {
		entity, suffix := name, ""
		if at := strings.LastIndex(name, "-"); at > 0 {
			entity, suffix = name[:at], name[at:]
		}
		isEntity := func() bool { // a reset deletes the plan of its app
			if topics[entity+entityinfo.EventsSuffix] == nil || topics[entity+entityinfo.CatalogSuffix] == nil {
				return false
			}
			return s.hasRecord(ctx, entity+entityinfo.CatalogSuffix, func(key string) bool { return key == entity })
		}
		switch {
		case topics[name] == nil:
		case owners[name] != "":
			found = append(found, database{name, "the events of app " + owners[name], keepingEvents})
		case slices.Contains(entityinfo.MemorySuffixes, suffix) && isEntity():
			found = append(found, database{name, "timeouts, calls or the ids of commands of the entity " + entity, nil})
		case (suffix == entityinfo.EventsSuffix || suffix == entityinfo.CatalogSuffix) && isEntity():
			found = append(found, database{name, "the events of the entity " + entity + " or their catalog", keepingEvents})
		case len(topics[name].Partitions) == 1 && s.isVault(ctx, name):
			found = append(found, database{name, "the keys of a vault for personal data", keepingVault})
		}
	}
	return found
}

// isVault reports whether a topic with one partition belongs to a vault. That is in no plan, but writes a heartbeat when it is opened.
func (s *session) isVault(ctx context.Context, topic string) bool {
	settings, _ := s.TopicConfigs(ctx, topic)
	for name, value := range keepingVault {
		if settings[topic][name].Value != value {
			return false
		}
	}
	return s.hasRecord(ctx, topic, func(key string) bool { return strings.HasPrefix(key, entityinfo.VaultHeartbeat) })
}

// hasRecord reports whether the first partition of a topic has a record with a wanted key.
func (s *session) hasRecord(ctx context.Context, topic string, wanted func(key string) bool) bool {
	errFound := errors.New("found")
	_, err := s.ReadToEnd(ctx, client.Partition{Topic: topic}, 0, func(r *plan.Record) error {
		if wanted(string(r.Key)) {
			return errFound
		}
		return nil
	})
	return errors.Is(err, errFound)
}
