package plantopic

import (
	"encoding/json"
	"fmt"
)

// RedrivenKey returns the key of the note that says how far a dead-letter topic has been redriven. The note is a
// [Beginning], with the offset of each partition's first waiting letter.
func RedrivenKey(app, topic string) string { return app + "/redriven/" + topic }

// SharedLettersKey returns the key of the note that lists the dead letters whose records have also failed in a rollback.
func SharedLettersKey(app string) string { return app + "/shared-letters" }

// DecodeRedriven returns the offsets in a note under [RedrivenKey]. They are all 0 if the note is "", or concerns an
// earlier topic of the same name.
func DecodeRedriven(note, topic string, topicID [16]byte, partitions int) ([]int64, error) {
	offsets := make([]int64, partitions)
	if note == "" {
		return offsets, nil
	}
	var progress Beginning
	if err := json.Unmarshal([]byte(note), &progress); err != nil {
		return nil, fmt.Errorf("the stored progress of redrives from topic %s is damaged: %w", topic, err)
	}
	if progress.ID == TopicID(topicID) {
		copy(offsets, progress.Offsets)
	}
	return offsets, nil
}
