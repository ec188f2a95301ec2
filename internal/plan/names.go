package plan

import (
	"cmp"
	"strings"

	"github.com/leatlog/leat/state"
)

// ValidName reports whether a name has only letters, digits, '.', '_' and '-'. The names of apps, operators
// and stores are parts of topic names.
func ValidName(s string) bool {
	return strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}

// OwnName returns a name that an app owns, such as "shop-totals-changelog" for the parts "totals" and "changelog".
// Without parts, it returns the prefix of all these names, "shop-".
func OwnName(app string, parts ...string) string { return app + "-" + strings.Join(parts, "-") }

// Owns reports whether the name of a topic, group or transactional ID begins with the app's prefix. Owning a name is
// only a limit: "shop" also owns the name "shop-payments", even if another team has created that topic.
func Owns(app, name string) bool { return strings.HasPrefix(name, OwnName(app)) }

// TransactionalID returns one of an app's transactional ids, or their common prefix if name is empty. App ids can't
// contain a colon, so an ACL for the prefix of "shop" doesn't cover "shop-eu".
func TransactionalID(app, name string) string { return app + ":" + name }

// RepartitionTopic returns the name of an internal repartition topic.
func RepartitionTopic(app, name string) string { return app + "-" + name + "-repartition" }

// ChangelogTopic returns the name of the changelog topic of a store.
func ChangelogTopic(app string, store state.Spec) string {
	if store.Rebuild != "" {
		app = RebuildApp(app, store.Rebuild)
	}
	return cmp.Or(store.Topic, app+"-"+store.Name+"-changelog")
}

// IsOwnTopic reports whether a topic is named like one of an app's changelogs, repartition topics or sink topics.
func IsOwnTopic(app, topic string) bool {
	return strings.HasPrefix(topic, app+"-") && (strings.HasSuffix(topic, "-changelog") || strings.HasSuffix(topic, "-repartition") || IsSinkTopic(topic))
}

// SinkTopic returns the name of the internal topic in which records wait for the target of a sink.
func SinkTopic(app, name string) string { return app + "-" + name + "-sink" }

// IsSinkTopic reports whether one of an app's internal topics is a [SinkTopic].
func IsSinkTopic(topic string) bool { return strings.HasSuffix(topic, "-sink") }

// ManifestTopicName returns the name of the compacted topic that stores an app's manifest.
func ManifestTopicName(app string) string { return app + "-plan" }

// ProgressTopic returns the name of the topic through which an app's processes share progress reports.
func ProgressTopic(app string) string { return ManifestTopicName(app) + "-progress" }
