package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
)

// CheckDeleteTopics refuses to delete a topic whose records can't be recomputed.
func (Apps) CheckDeleteTopics(ctx context.Context, s *command.Session, names []string) error {
	for _, d := range findDatabases(ctx, s, names...) {
		if err := guard(ctx, s, d, "use --yes to delete it anyway"); err != nil {
			return err
		}
	}
	return nil
}

// CheckAlterTopic refuses settings under which the cluster could delete records that can't be recomputed.
func (Apps) CheckAlterTopic(ctx context.Context, s *command.Session, topic string, set map[string]string, remove []string) error {
	for _, d := range findDatabases(ctx, s, topic) {
		if !d.isEndangeredBy(set, remove) {
			continue
		}
		if err := guard(ctx, s, d, "use `leat topic alter` with --yes to change it anyway"); err != nil {
			return err
		}
	}
	return nil
}

// database describes a topic that is a source of truth: its records can't be recomputed.
type database struct {
	topic, contents string
	// keeping holds the topic settings that prevent the cluster from deleting records that are still needed.
	keeping map[string]string
}

var keepingEvents = map[string]string{"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete"}

// refusal returns the error for a command that would damage the topic.
func (d database) refusal(advice string) error {
	return fmt.Errorf("nothing was changed, because topic %s holds %s, which cannot be recomputed: %s", d.topic, d.contents, advice)
}

// isEndangeredBy reports whether a settings change could cause the cluster to delete the topic's records.
func (d database) isEndangeredBy(set map[string]string, remove []string) bool {
	for name, keeping := range d.keeping {
		if value, changed := set[name]; (changed && value != keeping) || slices.Contains(remove, name) {
			return true
		}
	}
	return false
}

// guard returns the error for a command that would lose a database's records, or nil if an operator has lifted the
// topic's protection. Brokers that can protect topics make the final decision. On other clusters, this check is the
// only safeguard, and its error gives the advice in otherwise.
func guard(ctx context.Context, s *command.Session, d database, otherwise string) error {
	settings, _ := s.TopicConfigs(ctx, d.topic) // if the settings can't be read, the command is refused
	switch settings[d.topic][metadata.ProtectedKey].Value {
	case "false":
		return nil
	case "true":
		return d.refusal(fmt.Sprintf("if you can afford to lose its records, an administrator can lift its protection with `%s`", plantopic.ProtectCommand(d.topic, false)))
	}
	return d.refusal(otherwise)
}

// findDatabases reports which of the named topics hold irreplaceable data: an entity's events, timeouts, calls or
// command IDs, or a vault's keys. Programs validate these topics only at startup, which is too late to prevent
// damage. Topics that the user isn't allowed to read may be missed.
func findDatabases(ctx context.Context, s *command.Session, names ...string) (found []database) {
	topics, _ := s.Topics(ctx)
	apps, _ := findApps(ctx, s)
	owners := map[string]string{}
	for _, app := range apps {
		if manifest, _ := plantopic.ReadManifest(ctx, s.Client, app); manifest != nil {
			for _, store := range slices.Concat(manifest.Stores, manifest.RetiredStores) {
				isClaimed := store.Kind == state.Events.String() && slices.Contains(names, store.Changelog)
				if isClaimed && mayKeep(ctx, s, app, store.Changelog) {
					owners[store.Changelog] = app
				}
			}
		}
	}
	for _, name := range names {
		entity, part := entityinfo.Split(name)
		isEntity := func() bool { // check the topics themselves, because a reset deletes the app's plan
			return topics[entityinfo.Events.Of(entity)] != nil && hasCatalog(ctx, s, entity)
		}
		switch {
		case topics[name] == nil:
		case owners[name] != "":
			found = append(found, database{name, "the events of app " + owners[name], keepingEvents})
		case slices.Contains(entityinfo.Memory, part) && isEntity():
			found = append(found, database{name, "timeouts, calls or command IDs of the entity " + entity, nil})
		case (part == entityinfo.Events || part == entityinfo.Catalog) && isEntity():
			found = append(found, database{name, "the events of the entity " + entity + " or their catalog", keepingEvents})
		case isVault(ctx, s, name):
			found = append(found, database{name, "the keys of a vault for personal data", vaulttopic.Distinctive})
		}
	}
	return found
}

// mayKeep reports whether an app could keep its data in a topic, as its plan claims. In doubt, it returns true, which protects the topic.
func mayKeep(ctx context.Context, s *command.Session, app, topic string) bool {
	isCredible, err := scope.IsCredible(ctx, s.Client, app, client.OnTopics(kmsg.ACLOperationWrite, topic)...)
	return isCredible || err != nil
}

// hasCatalog reports whether a catalog describes an entity of this name.
func hasCatalog(ctx context.Context, s *command.Session, entity string) bool {
	catalog := entityinfo.Catalog.Of(entity)
	topics, _ := s.Topics(ctx, catalog)
	return topics[catalog] != nil && hasRecord(ctx, s, catalog, func(key string) bool { return key == entity })
}

// isVault reports whether a topic belongs to a vault. Vaults don't appear in plans, so isVault looks
// for the heartbeat that a vault writes when it is opened.
func isVault(ctx context.Context, s *command.Session, topic string) bool {
	settings, _ := s.TopicConfigs(ctx, topic)
	isHeartbeat := func(key string) bool { return strings.HasPrefix(key, entityinfo.VaultHeartbeat) }
	return vaulttopic.Resembles(settings[topic]) && hasRecord(ctx, s, topic, isHeartbeat)
}

// hasRecord reports whether partition 0 of a topic contains a record whose key satisfies wanted. An unreadable topic has none.
func hasRecord(ctx context.Context, s *command.Session, topic string, wanted func(key string) bool) bool {
	found, _ := s.HasRecord(ctx, client.Partition{Topic: topic}, 0, func(r *plan.Record) bool { return wanted(string(r.Key)) })
	return found
}
