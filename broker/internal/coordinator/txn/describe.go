package txn

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Description describes a transactional id.
type Description = kmsg.DescribeTransactionsResponseTransactionState

func (s *Shard) Describe(id string) Description {
	if t := s.ids[id]; t != nil {
		return t.describe()
	}
	return Description{ErrorCode: kerr.TransactionalIDNotFound.Code, TransactionalID: id}
}

func (t *transaction) describe() Description {
	d := Description{TransactionalID: t.id, State: t.state.String(), ProducerID: t.producerID, ProducerEpoch: t.epoch,
		TimeoutMillis: int32(t.timeout.Milliseconds()), StartTimestamp: t.started}
	d.Topics = metadata.ByTopic[kmsg.DescribeTransactionsResponseTransactionStateTopic](sorted(t.members()))
	return d
}

// List describes all transactional ids, sorted.
func (s *Shard) List() []Description {
	list := make([]Description, 0, len(s.ids))
	for _, id := range slices.Sorted(maps.Keys(s.ids)) {
		list = append(list, s.ids[id].describe())
	}
	return list
}
