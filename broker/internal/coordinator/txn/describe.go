package txn

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Description describes a transactional id.
type Description struct {
	Err             *kerr.Error // nil, or TRANSACTIONAL_ID_NOT_FOUND
	TransactionalID string
	State           State
	ProducerID      int64
	Epoch           int16
	Timeout         time.Duration
	Started         int64                     // Unix milliseconds, or -1 if there is no transaction
	Partitions      []metadata.TopicPartition // sorted
}

func (s *Shard) Describe(id string) Description {
	t := s.ids[id]
	if t == nil {
		return Description{Err: kerr.TransactionalIDNotFound, TransactionalID: id, ProducerID: -1, Epoch: -1, Started: -1}
	}
	return t.describe()
}

func (t *transaction) describe() Description {
	return Description{TransactionalID: t.id, State: t.state, ProducerID: t.producerID, Epoch: t.epoch, Timeout: t.timeout,
		Started: t.started, Partitions: sorted(t.members())}
}

// List describes all transactional ids, sorted.
func (s *Shard) List() []Description {
	list := make([]Description, 0, len(s.ids))
	for _, id := range slices.Sorted(maps.Keys(s.ids)) {
		list = append(list, s.ids[id].describe())
	}
	return list
}
