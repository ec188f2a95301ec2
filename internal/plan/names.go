package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/state"
)

// ValidName reports whether a name has only letters, digits, '.', '_' and '-'. The names of apps, operators
// and stores are parts of topic names.
func ValidName(s string) bool {
	return strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}

// MaxTopicLength is Kafka's limit for the length of a topic's name.
const MaxTopicLength = 249

// MaxManifestBytes is the size limit of the record that stores an app's description.
const MaxManifestBytes = 8 << 20

// CheckNames returns an error unless all names are valid, and short enough for a topic. Decoders call it for the names in
// stored data, so that other code can print those names, even in shell commands, without escaping them. It accepts "", which
// stands for an absent name.
func CheckNames(names ...string) error {
	for _, name := range names {
		if !ValidName(name) || len(name) > MaxTopicLength {
			return fmt.Errorf("%.100q is not a legal name", name)
		}
	}
	return nil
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
func RepartitionTopic(app, name string) string { return OwnName(app, name) + repartitionSuffix }

// ChangelogTopic returns the name of the changelog topic of a store.
func ChangelogTopic(app string, store state.Spec) string {
	if store.Rebuild != "" {
		app = RebuildApp(app, store.Rebuild)
	}
	return cmp.Or(store.Topic, OwnName(app, store.Name)+changelogSuffix)
}

// These suffixes end the names of the topics that Leat creates for an app's operators. So do [FeedSuffix] and [PositionSuffix].
const (
	changelogSuffix   = "-changelog"
	repartitionSuffix = "-repartition"
	sinkSuffix        = "-sink"
	RedriveSuffix     = "-redrive"
)

var createdSuffixes = []string{changelogSuffix, repartitionSuffix, sinkSuffix, RedriveSuffix, FeedSuffix, FeedSuffix + PositionSuffix}

// IsCreatedName reports whether a topic is named like one that Leat creates for an app or for one of its rebuilds. The name
// alone doesn't tell the changelog of the store "eu-totals" in the app "shop" from that of the store "totals" in the app "shop-eu".
func IsCreatedName(app, topic string) bool {
	if id, isPlan := AppOfPlan(strings.TrimSuffix(topic, "-progress")); isPlan {
		return IsAppOrRebuild(app, id)
	}
	return Owns(app, topic) && slices.ContainsFunc(createdSuffixes, func(suffix string) bool { return strings.HasSuffix(topic, suffix) })
}

// SinkTopic returns the name of the internal topic in which records wait for the target of a sink.
func SinkTopic(app, name string) string { return OwnName(app, name) + sinkSuffix }

// IsSinkTopic reports whether one of an app's internal topics is a [SinkTopic].
func IsSinkTopic(topic string) bool { return strings.HasSuffix(topic, sinkSuffix) }

// ManifestTopicName returns the name of the compacted topic that stores an app's manifest.
func ManifestTopicName(app string) string { return OwnName(app, "plan") }

// AppOfPlan is the inverse of [ManifestTopicName]. ok is false if the topic's name has another form.
func AppOfPlan(topic string) (app string, ok bool) {
	app, ok = strings.CutSuffix(topic, ManifestTopicName(""))
	return app, ok && app != ""
}

// Apps returns the sorted IDs of the apps and rebuilds that have a plan among the topics. It goes by the names, so a topic
// "meal-plan" yields the ID "meal". Only the topic's records can show that there is no such app.
func Apps(topics []string) (ids []string) {
	for _, topic := range topics {
		if id, isPlan := AppOfPlan(topic); isPlan {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Neighbours returns the other [Apps] whose prefix overlaps with the app's: "shop" and "shop-eu" are each other's neighbours. The
// app's rebuilds don't count.
func Neighbours(app string, topics []string) []string {
	return slices.DeleteFunc(Apps(topics), func(id string) bool {
		overlaps := Owns(app, id) || Owns(id, app)
		return !overlaps || IsAppOrRebuild(app, id)
	})
}

// ProgressTopic returns the name of the topic through which an app's processes share progress reports.
func ProgressTopic(app string) string { return OwnName(app, "plan", "progress") }
