package brokersim

import (
	"cmp"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/internal/kafka/record"
)

// transactedTopic is the topic of transactional records.
const transactedTopic = "transacted"

// transactor is a transactional producer. It writes a few batches, ends the transaction and begins
// the next one. Sometimes it dies in the middle, or another client takes over its transactional id.
type transactor struct {
	client *Client
	second bool // use protocol V2 (KIP-890), in which brokers add partitions
	starts int  // number of transactional IDs used so far

	id         string
	producerID int64
	epoch      int16
	sequences  map[TopicPartition]int32
	number     int // number of the latest transaction under this ID

	current *transaction
	began   time.Duration // the earliest start of the current transaction
	busy    bool
	state   string // for error messages
}

func (t *transactor) run() {
	s := t.client.c.s
	t.begin()
	for {
		t.busy = false
		if t.client.c.healed || s.Chance(500) { // without a pause, the next transaction races with the previous transaction's markers
			s.Sleep(s.Between(time.Millisecond, 600*time.Millisecond))
		}
		if t.client.c.healed {
			continue
		}
		t.busy = true
		if t.hasPassedLastEpoch() {
			t.client.c.stats.EpochsExhausted++
			t.id = "" // switch to a new transactional ID, whose epoch starts near the limit again
			t.begin()
		}
		t.transact()
	}
}

// begin gets the producer id and its epoch.
func (t *transactor) begin() {
	c := t.client.c
	t.busy = true
	if t.id == "" {
		t.starts++
		t.id = fmt.Sprintf("%d-%d", t.client.address, t.starts)
		t.number = 0
	}
	t.producerID, t.epoch = t.client.initTransactions(t.id, func(state string) { t.state = state })
	c.stats.TransactionalStarts++
	t.sequences = map[TopicPartition]int32{}
}

// initTransactions gets the producer id and the epoch of a transactional id, however long that
// takes.
func (x *Client) initTransactions(id string, tell func(state string)) (producerID int64, epoch int16) {
	s := x.c.s
	for {
		r := kmsg.NewPtrInitProducerIDRequest()
		r.SetVersion(5)
		r.TransactionalID = &id
		r.TransactionTimeoutMillis = int32(TransactionTimeout.Milliseconds())
		response, err := x.askCoordinator(coordinated{transactionKey, id}, r)
		if err == nil {
			answer := response.(*kmsg.InitProducerIDResponse)
			if err = kerr.ErrorForCode(answer.ErrorCode); err == nil {
				return answer.ProducerID, answer.ProducerEpoch
			}
			x.forget(coordinated{transactionKey, id})
		}
		tell(fmt.Sprintf("the producer id of %s: %v", id, err))
		s.Sleep(s.Between(5*time.Millisecond, 50*time.Millisecond))
	}
}

// transact runs one transaction.
func (t *transactor) transact() {
	c := t.client.c
	t.number++
	t.current = c.checks.transactions.begin(t.id, t.number)
	t.began = c.s.now
	for range 1 + c.s.Random.IntN(2) {
		if err := t.produceAtOnce(c.s.Random.Perm(transactedPartitions)[:1+c.s.Random.IntN(transactedPartitions)]); err != nil {
			t.over(err)
			return
		}
	}
	switch {
	case c.s.Chance(30):
		t.begin() // simulate a restart, which aborts the open transaction
		return
	case c.s.Chance(30):
		t.id = "" // abandon the ID, so that the open transaction times out
		t.begin()
		return
	case c.s.Chance(30):
		t.takenOver()
		return
	case t.epoch == txn.LastUsableEpoch && c.s.Chance(500):
		c.s.Sleep(TransactionTimeout + time.Second)
	}
	commit := !c.s.Chance(200)
	if err := t.end(commit); err != nil {
		t.over(err)
		return
	}
	t.current.outcome = aborted
	if commit {
		t.current.outcome = committed
		t.current.commit.acknowledge(c.s.now)
		c.stats.Committed++
	}
}

// over handles an error that ends the transaction. Unless the commit was already sent, the transaction counts as
// aborted. The only legitimate causes are a transaction timeout and a quorum recovery.
func (t *transactor) over(err error) {
	c := t.client.c
	fencedByRecovery := t.producerID < c.newest.Generation().FirstProducerID
	if lasted := c.s.now - t.began; lasted < TransactionTimeout && !c.wrongClocks && !fencedByRecovery {
		c.Fail("I4: producer %d of %s in epoch %d got the error %v after %v, but no other client ended its transaction %d", t.producerID, t.id, t.epoch, err, lasted, t.number)
	}
	c.stats.TimedOut++
	if t.second && c.s.Chance(700) {
		// Like the Java client, abort and continue with the epoch in the answer.
		if err := t.end(false); err == nil {
			t.current.outcome = aborted
			return
		}
	}
	t.begin()
}

// takenOver makes another client take over the transactional id. This aborts the transaction, and
// no later request of it may succeed.
func (t *transactor) takenOver() {
	c := t.client.c
	other := c.zombieHunter
	other.initTransactions(t.id, func(state string) { t.state = "somebody else waits for " + state })
	c.stats.Takeovers++
	var err error
	if c.s.Chance(500) {
		err = t.end(true)
	} else {
		err = t.produce(TopicPartition{transactedTopic, c.s.Random.Int32N(transactedPartitions)})
	}
	if err == nil {
		c.Fail("I4: producer %d of %s continued in epoch %d after another client got its transactional id", t.producerID, t.id, t.epoch)
	}
	t.current.outcome = aborted
	t.begin()
}

// again reports whether a request of a transaction may be repeated after an error.
func again(err error) bool {
	failure, known := err.(*kerr.Error)
	return !known || failure.Retriable || failure == kerr.ConcurrentTransactions
}

// until repeats a request until it succeeds or fails with an error that ends the transaction.
// Errors that are not Kafka's mean that there was no response.
func (t *transactor) until(what string, try func() error) error {
	s := t.client.c.s
	for {
		err := try()
		if err == nil || !again(err) {
			return err
		}
		t.state = what + ": " + err.Error()
		s.Sleep(s.Between(time.Millisecond, 50*time.Millisecond))
	}
}

// produceAtOnce writes a batch to each of the partitions at the same time, as real clients do. It returns one of the errors.
func (t *transactor) produceAtOnce(partitions []int) (err error) {
	c := t.client.c
	finished := &Bell{s: c.s}
	left := len(partitions)
	for _, p := range partitions {
		c.outside.Go(func() {
			failure := t.produce(TopicPartition{transactedTopic, int32(p)})
			err = cmp.Or(err, failure)
			left--
			if left == 0 {
				finished.Ring()
			}
		})
	}
	finished.Wait()
	return err
}

// produce writes a batch. In protocol V1, it first adds the partition to the transaction.
func (t *transactor) produce(tp TopicPartition) error {
	if _, added := t.current.values[tp]; !added && !t.second {
		if err := t.until("to add a partition", func() error { return t.add(tp) }); err != nil {
			return err
		}
	}
	c := t.client.c
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(t.producerID, t.epoch, t.sequences[tp])
	b.SetTransactional()
	var values []string
	for range 1 + c.s.Random.IntN(3) {
		values = append(values, t.current.value(tp, len(values)))
		b.Append(c.s.Time().UnixMilli(), nil, []byte(values[len(values)-1]), nil)
	}
	batch := b.Build(nil)
	version := int16(11)
	if t.second {
		version = 12
	}
	// Record the values before sending, because they may reach the log even if the request fails.
	t.current.values[tp] = append(t.current.values[tp], values...)
	err := t.until(fmt.Sprintf("node %d to take %v", t.client.leaders[tp], tp), func() error {
		_, err := t.client.append(tp, version, &t.id, batch)
		return err
	})
	if err == nil {
		t.sequences[tp] += int32(len(values))
	}
	return err
}

// add adds a partition to the transaction.
func (t *transactor) add(tp TopicPartition) error {
	r := kmsg.NewPtrAddPartitionsToTxnRequest()
	r.SetVersion(3)
	r.TransactionalID = t.id
	r.ProducerID = t.producerID
	r.ProducerEpoch = t.epoch
	r.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}
	response, err := t.client.askCoordinator(coordinated{transactionKey, t.id}, r)
	if err != nil {
		return err
	}
	return t.client.coordinatorError(coordinated{transactionKey, t.id}, response.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode)
}

// end commits or aborts the transaction.
func (t *transactor) end(commit bool) error {
	if commit {
		t.current.outcome = doubtful // until there is a response
		t.current.commit = &write{sent: t.client.c.s.now}
	}
	return t.until("the end of a transaction", func() error {
		r := kmsg.NewPtrEndTxnRequest()
		r.SetVersion(4)
		if t.second {
			r.SetVersion(5)
		}
		r.TransactionalID = t.id
		r.ProducerID = t.producerID
		r.ProducerEpoch = t.epoch
		r.Commit = commit
		response, err := t.client.askCoordinator(coordinated{transactionKey, t.id}, r)
		if err != nil {
			return err
		}
		answer := response.(*kmsg.EndTxnResponse)
		if err := t.client.coordinatorError(coordinated{transactionKey, t.id}, answer.ErrorCode); err != nil {
			return err
		}
		if t.second {
			t.producerID = answer.ProducerID
			t.epoch = answer.ProducerEpoch
			clear(t.sequences)
		}
		return nil
	})
}

// coordinatorError returns the error of a code. If the coordinator has moved, the client looks for
// it again.
func (x *Client) coordinatorError(of coordinated, code int16) error {
	err := kerr.ErrorForCode(code)
	if moved(err) {
		x.forget(of)
	}
	return err
}
