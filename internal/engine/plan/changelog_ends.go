package plan

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/leatlog/leat/state"
)

// ChangelogEnds records how far a task had written each of its changelogs when it committed. For each changelog partition it has
//
//	| checksum of its name and ids (4) | offset after the last record (uvarint) |
//
// The checksum is shorter than the names, and an offset does not apply to a copy of the topic in another cluster, to a topic
// that was created again, or to a partition that was added.
type ChangelogEnds string

func changelogChecksum(topic string, partition int32, id state.LogID) uint32 {
	var buffer [128]byte
	return crc32.ChecksumIEEE(fmt.Appendf(buffer[:0], "%s %d %s %s", topic, partition, id.Cluster, id.Topic[:]))
}

// With returns the ends with one more. end must not be negative.
func (e ChangelogEnds) With(topic string, partition int32, id state.LogID, end int64) ChangelogEnds {
	entry := binary.BigEndian.AppendUint32(nil, changelogChecksum(topic, partition, id))
	return e + ChangelogEnds(binary.AppendUvarint(entry, uint64(end)))
}

// Of returns the end of a changelog partition, or 0 if it is not known.
func (e ChangelogEnds) Of(topic string, partition int32, id state.LogID) int64 {
	wanted := changelogChecksum(topic, partition, id)
	for rest := []byte(e); len(rest) > 4; {
		end, size := binary.Uvarint(rest[4:])
		if size <= 0 {
			break
		}
		if binary.BigEndian.Uint32(rest) == wanted {
			return int64(end)
		}
		rest = rest[4+size:]
	}
	return 0
}

// AddTo adds the ends to the text of a [CommitMetadata] that has none.
func (e ChangelogEnds) AddTo(metadata string) string {
	if e == "" {
		return metadata
	}
	return metadata + changelogsField + base64.RawURLEncoding.EncodeToString([]byte(e))
}

func parseChangelogEnds(text string) ChangelogEnds {
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return ""
	}
	return ChangelogEnds(data)
}
