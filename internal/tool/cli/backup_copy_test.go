package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/offline"
)

func TestLastInstants(t *testing.T) {
	// Each character is an instant: a letter is the topic's ID, "." lacks the topic, and "?" is lost.
	for _, history := range []string{
		"", "...", "a", "aaaa", "aaaa.", "aaab", "abc", "aaaa?", "..a...b..", "aabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb", "...aaaaaa....................bc",
	} {
		var times []time.Time
		for i := range history {
			times = append(times, time.Unix(int64(i), 0))
		}
		found := lastInstants(times, "t", func(at time.Time) (offline.BackupPoint, error) {
			switch id := history[at.Unix()]; id {
			case '?':
				return offline.BackupPoint{}, errors.New("lost")
			case '.':
				return offline.BackupPoint{Time: at}, nil
			default:
				return offline.BackupPoint{Time: at, Topics: map[string]offline.BackupTopic{"t": {ID: [16]byte{id}}}}, nil
			}
		})
		for _, id := range "cba" {
			last := strings.LastIndex(history, string(id))
			if last < 0 {
				continue
			}
			if len(found) == 0 || found[0].Time.Unix() != int64(last) {
				t.Fatalf("%q: %c ends at %d, but the remaining instants are %v", history, id, last, found)
			}
			found = found[1:]
		}
		if len(found) > 0 {
			t.Errorf("%q has the extra instants %v", history, found)
		}
	}
}
