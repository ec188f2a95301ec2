package handler

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Produce (key 0), versions 3 to 13: idempotence (KIP-98, KIP-360), the current leader (KIP-951),
// topic ids (KIP-516). Versions 0 to 2 are advertised and refused, see apis.
//
// The batches are validated, patched in place and written as they are. They are appended in
// the order of the request. The request is then parked until the records are on disk, while the
// connection continues with the next Produce request.

// adminClientID is the client ID that Kafka allows to write to internal topics. Any client can claim it, so when ACLs
// are enabled Leat also requires the ClusterAction permission.
const adminClientID = "__admin_client"

// produceOp is a Produce request in progress.
type produceOp struct {
	h         *Handler
	request   *wire.Request
	respond   wire.Responder
	acks      int16
	response  *kmsg.ProduceResponse
	flat      []kmsg.ProduceResponseTopicPartition // results for all topics; an append's tag is its index in this slice
	waiting   atomic.Int32                         // appends still waiting for a result, plus one while appends are being started
	asking    unverified                           // collects batches to verify until all appends have started
	unwritten atomic.Int32                         // transactional batches that wait to be verified, plus one until all appends were started
}

func produce(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
	body := request.Body.(*kmsg.ProduceRequest)
	op := newProduceOp(h, request, body, respond)
	now := h.Now()
	var deadline time.Time
	if body.Acks == -1 {
		deadline = now.Add(time.Duration(max(body.TimeoutMillis, 0)) * time.Millisecond)
	}
	image := h.Image()
	who := h.authorizer.Caller(request)
	var denied *kerr.Error
	if body.TransactionID != nil {
		denied = who.Needs(authorize.Write, authorize.OnTransaction, *body.TransactionID)
	}
	tag := 0
	for i := range body.Topics {
		t := &body.Topics[i]
		id, name, err := resolveTopicFor(who, authorize.Write, image, body.Version >= 13, t.Topic, t.TopicID)
		if denied != nil {
			err = denied
		}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			op.flat[tag].Partition = p.Partition
			at := sequencePlaceOf(body.Version, t, p, now)
			switch target := op.check(err, name, id, p, tag); {
			case err == kerr.TopicAuthorizationFailed, err == kerr.TransactionalIDAuthorizationFailed: // not noted in refusedFirsts, or an unauthorized client could block a producer
			case target == nil:
				h.refusedFirsts.note(at, nil)
			case record.Batch(p.Records).IsTransactional():
				op.appendTransactional(body, name, id, target, p, at, tag, deadline)
			default:
				if !op.refuseOvertaking(at, target, tag) {
					target.Append(p.Records, body.Acks, deadline, tag, op)
				}
				h.refusedFirsts.note(at, target)
			}
			tag++
		}
	}
	h.verify(op.asking)
	op.written()
	op.done()
}

func newProduceOp(h *Handler, request *wire.Request, body *kmsg.ProduceRequest, respond wire.Responder) *produceOp {
	op := &produceOp{h: h, request: request, respond: respond, acks: body.Acks}
	op.response = body.ResponseKind().(*kmsg.ProduceResponse)
	n := 0
	for i := range body.Topics {
		n += len(body.Topics[i].Partitions)
	}
	op.flat = make([]kmsg.ProduceResponseTopicPartition, n)
	for i := range op.flat {
		op.flat[i].Default()
	}
	op.response.Topics = make([]kmsg.ProduceResponseTopic, len(body.Topics))
	n = 0
	for i := range body.Topics {
		count := len(body.Topics[i].Partitions)
		op.response.Topics[i] = kmsg.ProduceResponseTopic{Topic: body.Topics[i].Topic, TopicID: body.Topics[i].TopicID, Partitions: op.flat[n : n+count : n+count]}
		n += count
	}
	op.waiting.Store(int32(n) + 1)
	op.unwritten.Store(1)
	return op
}

// check validates one partition's records and returns the partition to append them to. If it rejects the records, it
// sets their error and returns nil. A non-nil topicErr rejects them outright.
func (op *produceOp) check(topicErr *kerr.Error, name string, id metadata.UUID, p *kmsg.ProduceRequestTopicPartition, tag int) partition.Partition {
	if topicErr != nil {
		op.refuse(tag, topicErr, "")
		return nil
	}
	if op.acks < -1 || op.acks > 1 {
		op.refuse(tag, kerr.InvalidRequiredAcks, "")
		return nil
	}
	if metadata.IsInternal(name) && (op.request.ClientID != adminClientID || op.h.authorizer.Caller(op.request).Needs(authorize.ClusterAction, authorize.OnCluster, authorize.TheCluster) != nil) {
		op.refuse(tag, kerr.InvalidTopicException, "only the broker can write to internal topics")
		return nil
	}
	if err := checkProduced(op.response.Version, p.Records); err != nil {
		op.refuse(tag, err, err.Description)
		return nil
	}
	target, err := op.h.Partitions.Partition(id, p.Partition)
	if err != nil {
		op.refuse(tag, err, "")
		return nil
	}
	if !op.h.Config.TrustBatches {
		if err := target.Validate(p.Records, op.request.Conn.Line); err != nil {
			op.refuse(tag, err, err.Description)
			return nil
		}
	}
	return target
}

// checkProduced checks that a client sent exactly one valid batch. The log checks the CRC later.
func checkProduced(version int16, records []byte) *kerr.Error {
	if len(records) == 0 {
		return wire.Errorf(kerr.InvalidRecord, "expected exactly one record batch per partition, but found none")
	}
	batch, rest, err := record.Parse(records)
	switch {
	case err != nil:
		return malformedBatch(err)
	case len(rest) > 0:
		return wire.Errorf(kerr.InvalidRecord, "expected exactly one record batch per partition, but found several")
	case batch.BaseOffset() != 0:
		return wire.Errorf(kerr.InvalidRecord, "the base offset of a produced batch must be 0")
	case batch.Codec() == record.CodecZstd && version < 7:
		return wire.Errorf(kerr.UnsupportedCompressionType, "zstd requires Produce version 7 or newer")
	}
	if err := batch.ValidateHeader(); err != nil {
		return malformedBatch(err)
	}
	if err := batch.ValidateProduced(); err != nil {
		return wire.Errorf(kerr.InvalidRecord, "record batch is not allowed: %v", err)
	}
	return nil
}

// malformedBatch returns Kafka's error for a batch that can't be read. Like Kafka, it returns INVALID_RECORD for a
// truncated batch.
func malformedBatch(err error) *kerr.Error {
	kind := kerr.CorruptMessage
	switch {
	case errors.Is(err, record.ErrCodec):
		kind = kerr.UnsupportedCompressionType
	case errors.Is(err, record.ErrMagic), errors.Is(err, record.ErrTruncated):
		kind = kerr.InvalidRecord
	}
	return wire.Errorf(kind, "%v", err)
}

// refuse sets the error of a partition without appending.
func (op *produceOp) refuse(tag int, err *kerr.Error, message string) {
	if message != "" {
		op.flat[tag].ErrorMessage = &message
	}
	op.Appended(tag, err, -1, -1, -1)
}

func (op *produceOp) Appended(tag int, err *kerr.Error, baseOffset, logAppendTime, logStart int64) {
	p := &op.flat[tag]
	p.ErrorCode = wire.Code(err)
	p.BaseOffset = baseOffset
	p.LogAppendTime = logAppendTime
	p.LogStartOffset = logStart
	op.done()
}

// written notes that one part of the request has been appended or rejected. After the last part, it releases the
// request's record buffer, so that other requests can use the memory during the wait for syncs and replication.
func (op *produceOp) written() {
	if op.unwritten.Add(-1) == 0 && op.request.Frame != nil {
		op.request.Frame.ReleaseRecords()
	}
}

// done notes that one part of the request has finished, and sends the response after the last part.
func (op *produceOp) done() {
	if op.waiting.Add(-1) > 0 {
		return
	}
	if op.acks == 0 {
		// There is no response, so closing the connection is the only way to report a failure.
		op.respond(wire.Response{Close: op.failed()})
		return
	}
	op.addLeaders()
	op.respond(wire.Response{Body: op.response})
}

// failed reports whether an append failed, and logs the first one.
func (op *produceOp) failed() bool {
	for i := range op.flat {
		if code := op.flat[i].ErrorCode; code != 0 {
			op.h.Logger.Debug().Err(kerr.ErrorForCode(code)).Int32("partition", op.flat[i].Partition).Str("client", op.request.ClientID).
				Msg("produce with acks=0 failed, closing the connection")
			return true
		}
	}
	return false
}

// addLeaders adds the current leaders of partitions that this broker does not lead.
func (op *produceOp) addLeaders() {
	if op.response.Version < 10 {
		return
	}
	var leaders []int32
	image := op.h.Image()
	for i := range op.response.Topics {
		t := &op.response.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if p.ErrorCode != kerr.NotLeaderForPartition.Code {
				continue
			}
			id, _, unknown := resolveTopic(image, op.response.Version >= 13, t.Topic, t.TopicID)
			if unknown != nil {
				continue
			}
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leaderOf(image, id, p.Partition)
			leaders = append(leaders, p.CurrentLeader.LeaderID)
		}
	}
	for _, b := range endpointsOf(image, op.request, leaders) {
		op.response.Brokers = append(op.response.Brokers, kmsg.ProduceResponseBroker(b))
	}
}
