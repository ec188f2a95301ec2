package brokertest_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
)

// This test checks that an acknowledged record survives a broker crash.
func Example() {
	var t *testing.T // the test function's argument

	b := brokertest.Start(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	b.Kill()
	b.Restart()

	client.AddConsumeTopics("orders")
	if got := client.PollFetches(t.Context()).NumRecords(); got != 1 {
		t.Errorf("read %d records, want 1", got)
	}
}
