package client

import "testing"

// A broker with outdated metadata still returns a topic that was deleted and created again.
func TestMetadataOfAFormerTopicIsOutdated(t *testing.T) {
	var m metadataCache
	m.topics = make(map[string]*Topic)
	told := func(id byte) map[string]*Topic {
		return map[string]*Topic{"t": {Name: "t", ID: [16]byte{id}}}
	}
	for _, step := range []struct {
		id       byte // 0: the topic is not there
		outdated bool
	}{{1, false}, {1, false}, {0, false}, {2, false}, {1, true}, {2, false}, {3, false}, {1, true}, {2, true}, {3, false}} {
		topics := told(step.id)
		if step.id == 0 {
			topics = nil
		}
		if got := m.outdated(topics) != ""; got != step.outdated {
			t.Errorf("id %d is outdated: %v", step.id, got)
		}
		if !step.outdated {
			m.store([]string{"t"}, topics)
		}
	}
}
