package service

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A shard must only load committed records. Otherwise it could confirm that a partition had joined a transaction,
// based on records that a failover then loses. The transaction would stay open in that partition forever.
func TestCoordinatorsKnowOnlyWhatIsCommitted(t *testing.T) {
	directory, err := storage.OpenDirectory(storage.Env{FS: vfs.NewMem(), Now: time.Now, Logger: zerolog.Nop()}, "data")
	if err != nil {
		t.Fatal(err)
	}
	manager, err := replica.NewManager(replica.Config{NodeID: 1, Directory: directory, RetentionInterval: -1, CleanerInterval: -1, Verify: replica.VerifyConfig{Interval: -1}})
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	image := metadata.Empty()
	if err := manager.Start(image); err != nil {
		t.Fatal(err)
	}
	apply := func(changes ...metadata.Change) {
		t.Helper()
		next, delta, err := image.Apply(image.Offset()+1, 0, changes)
		if err != nil {
			t.Fatal(err)
		}
		image = next
		manager.Apply(next, delta)
	}
	id := metadata.UUID{1}
	inSync := func(partitionEpoch int32, isr ...int32) *metadata.PartitionChange {
		return &metadata.PartitionChange{Topic: id, Partition: metadata.Partition{Replicas: []int32{1, 2}, ISR: isr, Leader: 1, PartitionEpoch: partitionEpoch}}
	}
	apply(&metadata.TopicChange{Name: metadata.TransactionsTopic, ID: id}, inSync(0, 1, 2))
	r, refused := manager.Replica(id, 0)
	if refused != nil {
		t.Fatal(refused)
	}
	log := partitionLog{r}
	b := record.NewBuilder(record.CodecNone)
	b.Append(1, []byte("key"), []byte("value"), nil)
	committed := make(chan error, 1)
	log.Append(b.Build(nil), func(err error) { committed <- err })
	if _, end := log.Offsets(); end != 1 {
		t.Fatalf("the log ends at %d", end)
	}
	if data, err := log.Read(nil, 0, 1<<20); err != nil || len(data) > 0 {
		t.Errorf("%d bytes are read that the other replica does not have, %v", len(data), err)
	}
	apply(inSync(1, 1))
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	if data, err := log.Read(nil, 0, 1<<20); err != nil || len(data) == 0 {
		t.Errorf("%d bytes are read of what is committed, %v", len(data), err)
	}
}
