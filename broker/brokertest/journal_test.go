package brokertest_test

import (
	"bytes"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

const journalPartitions = 6

// produceThroughJournal writes one record to each partition, several times. The records are large enough that
// even a single one goes to the journal.
func produceThroughJournal(t *testing.T, addrs []string, topic, text string, times int) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for range times {
		var records []*kgo.Record
		for p := range int32(journalPartitions) {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: bytes.Repeat([]byte(text), 5000/len(text))})
		}
		if err := client.ProduceSync(testContext(t), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// expectRecords reads the records of produceThroughJournal.
func expectRecords(t *testing.T, addrs []string, topic, text string, times int) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for p, records := range poll(t, client, times*journalPartitions) {
		for _, r := range records {
			if len(records) != times || !bytes.HasPrefix(r.Value, []byte(text)) {
				t.Fatalf("partition %d has %d records, and %.20q at offset %d", p, len(records), r.Value, r.Offset)
			}
		}
	}
}

// killAll kills all nodes at once.
func killAll(c *brokertest.Cluster) {
	var all sync.WaitGroup
	for n := range c.Size() {
		all.Go(c.Node(n).Kill)
	}
	all.Wait()
}

// flipInJournal flips a bit in the journal of a broker that is not running. place chooses it, from the content of
// the first file and the positions of its rounds.
func flipInJournal(t *testing.T, b *brokertest.Broker, place func(journal []byte, rounds []int) int) {
	t.Helper()
	disk := sealed.Open(b.Config()).Disk
	journal, err := vfs.ReadFile(disk, "data/journal.0")
	if err != nil {
		t.Fatal(err)
	}
	var rounds []int
	for at := 0; at < len(journal); at += vfs.BlockSize {
		if bytes.HasPrefix(journal[at:], []byte("LEATROUN")) {
			rounds = append(rounds, at)
		}
	}
	journal[place(journal, rounds)] ^= 1
	if err := vfs.ReplaceFile(disk, "data", "journal.0", journal); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedJournalLosesNoReplicatedRecords cuts the power of all nodes, and flips a bit in the journal of some.
func TestDamagedJournalLosesNoReplicatedRecords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	header := func(_ []byte, rounds []int) int { return rounds[0] + 30 }
	records := func(_ []byte, rounds []int) int { return rounds[0] + 3000 }
	lastHeader := func(_ []byte, rounds []int) int { return rounds[len(rounds)-1] + 30 }
	padding := func(journal []byte, _ []int) int { return len(journal) - 1 }
	for name, test := range map[string]struct {
		minInSync int
		places    [3]func([]byte, []int) int // for each node
	}{
		"header":             {2, [3]func([]byte, []int) int{header, padding, padding}},
		"records":            {2, [3]func([]byte, []int) int{records, padding, padding}},
		"two last headers":   {2, [3]func([]byte, []int) int{lastHeader, lastHeader, padding}},
		"one replica enough": {1, [3]func([]byte, []int) int{lastHeader, records, padding}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "two last headers" {
				slow.Test(t)
			}
			t.Parallel()
			c := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
			newTopic(t, "orders", journalPartitions, 3, minInSync(test.minInSync), c.Addrs()...)
			produceThroughJournal(t, c.Addrs(), "orders", "order", 10)
			killAll(c)
			for n, place := range test.places {
				config := c.Node(n).Config()
				sealed.Edit(config).Disk = sealed.Open(config).Disk.(*vfs.Mem).Crash(nil)
				flipInJournal(t, c.Node(n), place)
			}
			c.Restart(0, 1)
			c.Restart(2) // the intact node comes last
			shown := metadataAt(t, c.Addrs()[2])
			await.True(t, "all replicas to be in sync", func() bool {
				topics := shown("orders")
				return topics != nil && allInSync(topics[0].Partitions, 3)
			})
			expectRecords(t, c.Addrs(), "orders", "order", 10)
		})
	}
}

// TestMostCompleteReplicaLeadsWithoutSyncs restarts brokers that can never prove that they have their records. One
// of them has lost all that it did not sync.
func TestMostCompleteReplicaLeadsWithoutSyncs(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk(), brokertest.Set("flush", "os"))
	newTopic(t, "orders", journalPartitions, 3, minInSync(1), c.Addrs()...)
	produceThroughJournal(t, c.Addrs(), "orders", "order", 3)
	killAll(c)
	config := c.Node(0).Config()
	sealed.Edit(config).Disk = sealed.Open(config).Disk.(*vfs.Mem).Crash(nil)
	c.Restart()
	expectRecords(t, c.Addrs(), "orders", "order", 3)
}

func TestDamagedJournalDoesNotBringBackADeletedTopic(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "it changes the disk of the broker")
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	createTopic(t, b, "orders", journalPartitions, nil)
	produceThroughJournal(t, []string{b.Addr()}, "orders", "old", 3)
	if _, err := admin(t, b.Addr()).DeleteTopic(testContext(t), "orders"); err != nil {
		t.Fatal(err)
	}
	createTopic(t, b, "orders", journalPartitions, nil)
	produceThroughJournal(t, []string{b.Addr()}, "orders", "new", 5)
	b.Kill()
	flipInJournal(t, b, func(journal []byte, rounds []int) (header int) {
		for _, at := range rounds {
			if at < bytes.LastIndex(journal, []byte("oldold")) {
				header = at
			}
		}
		return header + 30
	})
	b.Restart()
	expectRecords(t, []string{b.Addr()}, "orders", "new", 5)
}
