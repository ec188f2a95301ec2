package sources

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// noteFormat records in the bookmark that the topic contains records in this program's format, so that a later deploy
// can check that it can read them.
func (s *session) noteFormat() {
	if s.formatNoted {
		return
	}
	s.formatNoted = true
	others := slices.DeleteFunc(s.bookmark.Formats, func(f manifest.FeedFormat) bool { return f.Is(s.Types) })
	for i := range others {
		others[i].ReplacedAt = cmp.Or(others[i].ReplacedAt, s.cfg.Now().UnixMilli())
	}
	s.bookmark.Formats = append(others, manifest.FeedFormat{Types: s.Types})
}

// clearFormats records in the bookmark that none of a table's rows has an earlier format any more.
func (s *session) clearFormats() {
	s.formatNoted = false
	for i := range s.bookmark.Formats {
		s.bookmark.Formats[i].Cleared = true
	}
}

// forgetFormats removes formats from the bookmark once no record in the topic uses them. That is the case if a format
// was replaced before expired.At, and all records written by that time have been deleted.
func (s *session) forgetFormats(expired arrival, deletedBelow map[client.Partition]int64) {
	for i, end := range expired.Ends {
		if deletedBelow[client.Partition{Topic: s.Topic, Partition: int32(i)}] < end {
			return
		}
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	isGone := func(f manifest.FeedFormat) bool { return f.ReplacedAt != 0 && f.ReplacedAt <= expired.At }
	if slices.ContainsFunc(s.bookmark.Formats, isGone) {
		s.bookmark.Formats = slices.DeleteFunc(s.bookmark.Formats, isGone)
		s.open.changed = true
	}
}
