package plan

import (
	"fmt"
	"hash/crc32"
	"strings"
)

// HoldingText returns [CommitMetadata.Holding] for the names of stores. It has a checksum of each, because commit metadata must be short.
func HoldingText(stores []string) string {
	sums := make([]string, len(stores))
	for i, name := range stores {
		sums[i] = fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(name)))
	}
	return strings.Join(sums, ",")
}

// Holds reports whether something waited in a store at this commit.
func (n CommitMetadata) Holds(store string) bool {
	return strings.Contains(n.Holding, HoldingText([]string{store}))
}
