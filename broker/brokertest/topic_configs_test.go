package brokertest_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
)

// shownConfigs returns the values of the first resource of a DescribeConfigs response, by name.
func shownConfigs(t *testing.T, described kadm.ResourceConfigs, err error) map[string]string {
	t.Helper()
	if err != nil || described[0].Err != nil {
		t.Fatal(err, described)
	}
	shown := map[string]string{}
	for _, c := range described[0].Configs {
		shown[c.Key] = c.MaybeValue()
	}
	return shown
}

// MirrorMaker and Terraform create a topic with all that Kafka has shown them, and then look for differences.
func TestEveryTopicConfigOfKafka(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile("../testdata/kafka-4.4-topic.properties")
	if err != nil {
		t.Fatal(err)
	}
	kafka := map[string]string{}
	padded := map[string]*string{}
	for line := range strings.Lines(string(file)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			kafka[name] = value
			padded[name] = new(" " + value + " ")
		}
	}
	b := brokertest.Start(t)
	a := kadm.NewClient(newClient(t, b))
	createTopic(t, b, "defaults", 1, nil)
	createTopic(t, b, "created", 1, padded)
	createTopic(t, b, "altered", 1, nil)
	var changes []kadm.AlterConfig
	for name, value := range padded {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: value})
	}
	if r, err := a.AlterTopicConfigs(testContext(t), changes, "altered"); err != nil || r[0].Err != nil {
		t.Fatal(err, r)
	}
	if nodes() > 1 {
		return // the node that describes a topic may not know it yet
	}
	for _, topic := range []string{"defaults", "created", "altered"} {
		described, err := a.DescribeTopicConfigs(testContext(t), topic)
		shown := shownConfigs(t, described, err)
		if len(shown) != len(kafka) {
			t.Errorf("%s has %d configurations, but Kafka has %d", topic, len(shown), len(kafka))
		}
		for name, want := range kafka {
			if got, ok := shown[name]; !ok || got != want {
				t.Errorf("%s: %s is %q, want %q", topic, name, got, want)
			}
		}
	}
}

func TestMaxDecompressedMessageBytes(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	createTopic(t, b, "small", 1, map[string]*string{"max.decompressed.message.bytes": new("1000")})
	for _, c := range []struct {
		codec kgo.CompressionCodec
		size  int
		want  error
	}{
		{kgo.ZstdCompression(), 900, nil},
		{kgo.ZstdCompression(), 1100, kerr.InvalidRecord},
		{kgo.NoCompression(), 1100, nil}, // as in Kafka, only max.message.bytes applies
	} {
		producer := newClient(t, b, kgo.ProducerBatchCompression(c.codec))
		record := func() *kgo.Record { return &kgo.Record{Topic: "small", Value: make([]byte, c.size)} }
		if err := producer.ProduceSync(testContext(t), record(), record()).FirstErr(); !errors.Is(err, c.want) {
			t.Errorf("%d bytes with %v: got %v, want %v", c.size, c.codec, err, c.want)
		}
	}
}
