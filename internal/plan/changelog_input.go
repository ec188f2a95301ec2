package plan

import (
	"fmt"
	"hash/crc32"
)

// ChangelogInput makes a rebuild read one of the serving app's changelogs.
type ChangelogInput struct {
	Store string `json:"store"`
	// Topic is the changelog. IndexTopic is the changelog of the store's index, or "" if the rebuild doesn't need one.
	Topic      string `json:"topic"`
	IndexTopic string `json:"index_topic,omitempty"`
	// Versions has the version of the stored values that have no tag, by [StoredType.Role].
	Versions map[string]int `json:"-"`
	// Migrates is set if the rebuild converts the rows into a new changelog, which the app will adopt.
	Migrates bool `json:"migrates,omitempty"`
	// EmitsRows is set if the rows replace the table's input, so that the tables downstream are computed from them.
	EmitsRows bool `json:"emits_rows,omitempty"`
	// IsHashed is set if each row belongs in the partition that Kafka's hash gives. A rescale may then have left obsolete
	// records for its key in another partition.
	IsHashed bool `json:"-"`
}

// ScratchStore returns the name under which a rebuild's operator finds its store, if the store is also a [ChangelogInput].
func ScratchStore(store string) string {
	return fmt.Sprintf("scratch.%08x", crc32.ChecksumIEEE([]byte(store)))
}

// Convert returns a stored value in the current version of its type. serde is the one that the operator uses for it.
type Convert func(serde any, value []byte) ([]byte, error)

// Rewriter returns a store's row with convert applied to each of the user's values. It must not modify its arguments. It
// isn't called for tombstones, or for the rows in which window and versioned stores keep their clocks.
type Rewriter func(key, row []byte, convert Convert) ([]byte, error)
