package backup

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	shard "github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// ReadCommitted passes a topic's records to visit, as a read-committed consumer would see them in a cluster restored
// from this point. Each partition's records arrive in order. A record is valid only during the call.
//
// It refuses a vault, because a copy of the keys would be out of reach of erasures.
func (p *Point) ReadCommitted(topic *metadata.Topic, visit func(partition int32, r *record.Record) error) error {
	return p.readAll(topic, func(partition int32, r *record.Record, f fate) error {
		if f != fateCommitted {
			return nil
		}
		return visit(partition, r)
	})
}

// fate is the outcome of a record's transaction. A record outside of transactions counts as committed.
type fate int

const (
	fateUnknown fate = iota // the transaction is still open
	fateCommitted
	fateAborted
)

// readAll is like [Point.ReadCommitted], but includes the records of aborted and open transactions.
func (p *Point) readAll(topic *metadata.Topic, visit func(partition int32, r *record.Record, f fate) error) error {
	chains := p.chainsOf(topic)
	for _, c := range chains {
		if c.isVault() {
			return fmt.Errorf("%s is a vault, and erasures wouldn't reach a copy of its keys: restore the backup to a separate cluster, and export the vault from there", topic.Name)
		}
	}
	outcomes, err := p.outcomesIn(chains)
	if err != nil {
		return err
	}
	return p.store.readChains(chains, func(i int, batches []byte) error {
		return eachBatch(batches, func(b record.Batch) error {
			if b.IsControl() {
				return nil
			}
			f := outcomes[i].fateOf(b)
			return b.Iterate(func(r *record.Record) error {
				if r.Offset < chains[i].Start {
					return nil
				}
				return visit(int32(i), r, f)
			})
		})
	})
}

func (p *Point) chainsOf(topic *metadata.Topic) []chain {
	chains := make([]chain, len(topic.Partitions))
	for i := range chains {
		chains[i] = p.chains[idOf(topic.ID, int32(i))]
	}
	return chains
}

// outcomes lists a partition's transactions that don't commit. Each map is keyed by producer ID.
type outcomes struct {
	// open holds the first offset of the transaction that has no marker.
	open map[int64]int64
	// aborted holds the offset ranges of the aborted transactions, in order.
	aborted map[int64][]offsetRange
}

type offsetRange struct{ first, marker int64 }

func newOutcomes() outcomes {
	return outcomes{open: map[int64]int64{}, aborted: map[int64][]offsetRange{}}
}

// outcomesIn reads the chains to find out how their transactions end.
func (p *Point) outcomesIn(chains []chain) ([]outcomes, error) {
	list := make([]outcomes, len(chains))
	for i := range list {
		list[i] = newOutcomes()
	}
	if err := p.store.readChains(chains, func(i int, batches []byte) error { return eachBatch(batches, list[i].note) }); err != nil {
		return nil, err
	}
	return list, p.decideOpen(list)
}

// decideOpen removes the open transactions that the coordinator had decided to commit. They may have markers in only some
// of their partitions. It returns an error if damage may have destroyed such a decision.
func (p *Point) decideOpen(list []outcomes) error {
	if !slices.ContainsFunc(list, func(o outcomes) bool { return len(o.open) > 0 }) {
		return nil
	}
	states, damage, err := p.transactionStates()
	if err != nil {
		return err
	}
	for _, o := range list {
		for id := range o.open {
			switch state, known := states[id]; {
			case state == kmsg.TransactionStatePrepareCommit:
				delete(o.open, id)
			case !known && damage != nil:
				return fmt.Errorf("%s is damaged (%w), so it is unknown whether a transaction that is open at %s has committed: "+
					"put the object back, or choose another time", metadata.TransactionsTopic, damage, formatTime(p.Time))
			}
		}
	}
	return nil
}

func (o *outcomes) note(b record.Batch) error {
	id := b.ProducerID()
	first, isOpen := o.open[id]
	if !b.IsControl() {
		if b.IsTransactional() && !isOpen {
			o.open[id] = b.BaseOffset()
		}
		return nil
	}
	commit, isMarker, err := storage.ParseMarker(b)
	if err != nil || !isMarker || !isOpen {
		return err
	}
	delete(o.open, id)
	if !commit {
		o.aborted[id] = append(o.aborted[id], offsetRange{first, b.BaseOffset()})
	}
	return nil
}

// fateOf must be called with a partition's data batches in order.
func (o *outcomes) fateOf(b record.Batch) fate {
	if !b.IsTransactional() {
		return fateCommitted
	}
	id := b.ProducerID()
	offset := b.BaseOffset()
	for len(o.aborted[id]) > 0 && o.aborted[id][0].marker < offset {
		o.aborted[id] = o.aborted[id][1:]
	}
	if len(o.aborted[id]) > 0 && o.aborted[id][0].first <= offset {
		return fateAborted
	}
	if first, hasOpen := o.open[id]; hasOpen && first <= offset {
		return fateUnknown
	}
	return fateCommitted
}

// transactionStates returns the coordinator's last state for each producer ID. If a partition is damaged, it only reads
// the records after the damage, which it also returns. Each record has a producer's whole state.
func (p *Point) transactionStates() (states map[int64]kmsg.TransactionState, damage *ObjectError, err error) {
	topic, exists := p.Image.Topic(metadata.TransactionsTopic)
	if !exists {
		return nil, nil, nil
	}
	last := make([]map[string]*kmsg.TxnMetadataValue, len(topic.Partitions)) // by transactional ID; nil if that was deleted
	for i := range last {
		last[i] = map[string]*kmsg.TxnMetadataValue{}
	}
	visit := func(i int, batches []byte) error {
		return eachBatch(batches, func(b record.Batch) error {
			return b.Iterate(func(r *record.Record) error {
				if !txn.IsState(r.Key) {
					return nil
				}
				id, value, err := txn.ReadState(shard.Record{Key: r.Key, Value: r.Value})
				last[i][id] = value
				return err
			})
		})
	}
	err = p.store.scanChains(p.chainsOf(topic), visit, func(i int, _ extent, cause *ObjectError) error {
		clear(last[i])
		damage = cause
		return nil
	})
	states = map[int64]kmsg.TransactionState{}
	for _, values := range last {
		for _, value := range values {
			if value != nil {
				states[value.ProducerID] = value.State
			}
		}
	}
	return states, damage, err
}
