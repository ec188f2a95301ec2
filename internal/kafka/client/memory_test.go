package client_test

import (
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
)

const manyPartitions = 64

// fillPartitions writes rounds of 1,000 bytes to each partition of a new topic, with a producer that has a small buffer.
func fillPartitions(t *testing.T, c *client.Client, rounds int) (string, *client.Producer) {
	t.Helper()
	name := newTopic(t, c, manyPartitions, nil)
	producer, err := c.NewProducer(t.Context(), client.ProducerConfig{BufferBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(producer.Close)
	topic, err := producer.Topic(t.Context(), name)
	value := make([]byte, 1000)
	for i := 0; err == nil && i < rounds*manyPartitions; i++ {
		err = topic.Append(int32(i%manyPartitions), 1, nil, value, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return name, producer
}

func TestProducerMemoryDoesNotGrowWithPartitions(t *testing.T) {
	_, producer := fillPartitions(t, connect(t, nil), 100) // no batch becomes full
	if waiting := 100*manyPartitions - producer.Acknowledged(); waiting > 2000 {
		t.Errorf("%d KB wait in a producer with a buffer of 1 MiB", waiting)
	}
}

func TestPartitionsShareTheBufferOfAFetcher(t *testing.T) {
	const rounds, total = 200, 2 << 20
	c := connect(t, nil)
	name, producer := fillPartitions(t, c, rounds)
	if err := producer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	f := c.NewFetcher(client.FetcherConfig{TotalBytes: total})
	inbox := client.NewInbox()
	defer f.Close()
	for p := range int32(manyPartitions) {
		f.Open(client.Partition{Topic: name, Partition: p}, 0, client.ResetFail, inbox)
	}
	// The reader needs all of one partition, and leaves the others alone.
	var ends [manyPartitions]int64
	for ends[0] < rounds {
		<-inbox.Ready()
		for _, fetched := range inbox.Take(nil) {
			ends[fetched.Partition.Partition] = fetched.End()
			if fetched.Partition.Partition == 0 {
				fetched.Release()
			}
		}
	}
	held := int64(0)
	for _, end := range ends[1:] {
		held += end * 1000
	}
	if held > 2*total { // the first partitions can be fetched before the others are added
		t.Errorf("%d bytes were fetched ahead, with a limit of %d", held, total)
	}
}
