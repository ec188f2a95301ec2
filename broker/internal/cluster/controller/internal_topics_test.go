package controller

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

func TestInternalTopicsKeepTheirContents(t *testing.T) {
	for _, topic := range []string{metadata.OffsetsTopic, metadata.TransactionsTopic} {
		for request, want := range map[string]string{
			"grow: T partitions=2":             "INVALID_TOPIC_EXCEPTION",
			"delete: T":                        "INVALID_TOPIC_EXCEPTION",
			"alter: T cleanup.policy=delete":   "INVALID_CONFIG",
			"alter: T cleanup.policy+=delete":  "INVALID_CONFIG",
			"alter: T cleanup.policy-=compact": "INVALID_CONFIG",
			"replace: T cleanup.policy=delete": "INVALID_CONFIG",
			"alter: T -cleanup.policy":         "ok",
			"replace: T segment.ms=1000":       "ok",
		} {
			w := oneBrokerAfter(t, "create: "+topic)
			request = strings.Replace(request, "T", topic, 1)
			if out := w.commitLine(request); !strings.Contains(out, topic+" "+want) {
				t.Errorf("%s: got %s, want %s", request, out, want)
			}
			if after, _ := w.committed.Topic(topic); len(after.Partitions) != 1 || after.Config[cleanupPolicy] != "compact" {
				t.Errorf("%s: the topic has %d partitions and the settings %v", request, len(after.Partitions), after.Config)
			}
		}
	}
}

func TestNewControllerRepairsAnInternalTopic(t *testing.T) {
	w := oneBrokerAfter(t, "create: "+metadata.OffsetsTopic)
	topic, _ := w.committed.Topic(metadata.OffsetsTopic)
	lossy := metadata.TopicConfigChange(topic.Name, topic.ID, cleanupPolicy, new("delete"))
	image, _, err := w.committed.Apply(w.committed.Offset()+1, 1, []metadata.Change{lossy})
	if err != nil {
		t.Fatal(err)
	}
	w.committed = image
	w.commitLine("lead")
	if policy := w.committed.TopicConfig(topic.Name)[cleanupPolicy]; policy != "compact" {
		t.Errorf("cleanup.policy is still %q", policy)
	}
}
