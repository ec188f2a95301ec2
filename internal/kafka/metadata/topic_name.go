package metadata

import (
	"fmt"
	"strings"
)

// ClusterTopic is the topic that holds the metadata log.
const ClusterTopic = "__cluster_metadata"

// ClusterTopicID is the id of the metadata topic in Kafka. The topic is not part of any Image,
// because it exists before the first entry.
var ClusterTopicID = UUID{15: 1}

// The topics where the group and transaction coordinators store their state.
const (
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
)

// IsInternal reports whether the topic belongs to the broker. Clients do not subscribe to internal
// topics by pattern.
func IsInternal(name string) bool {
	return name == OffsetsTopic || name == TransactionsTopic || name == ClusterTopic
}

// maxTopicName leaves space for "-<partition>.<hash>-delete" in the name of a directory.
const maxTopicName = 249

const topicNameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

// ValidateTopicName checks a name by Kafka's rules: it has 1 to 249 ASCII letters, digits, '.', '_'
// and '-', and is neither "." nor "..".
func ValidateTopicName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("topic name is empty")
	case name == "." || name == "..":
		return fmt.Errorf("topic name cannot be %q", name)
	case len(name) > maxTopicName:
		return fmt.Errorf("topic name %.40q... has %d characters, at most %d are allowed", name, len(name), maxTopicName)
	case strings.Trim(name, topicNameCharacters) != "":
		return fmt.Errorf("topic name %q contains a character other than ASCII letters, digits, '.', '_' and '-'", name)
	}
	return nil
}

// Collision returns an existing topic whose name differs from name only by swapping '.' and '_'. Kafka forbids such
// pairs, because its metric names replace '.' with '_'.
func (i *Image) Collision(name string) (string, bool) {
	if !strings.ContainsAny(name, "._") {
		return "", false
	}
	found, plain := "", strings.ReplaceAll(name, ".", "_")
	for other := range i.byName.all {
		collides := len(other) == len(name) && other != name && strings.ReplaceAll(other, ".", "_") == plain
		if collides && (found == "" || other < found) {
			found = other
		}
	}
	return found, found != ""
}
