package handler

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// InitProducerId (key 22), versions 0 to 5. An idempotent producer gets a new producer id with
// epoch 0 (KIP-98, KIP-360). The transaction coordinator answers transactional producers.
func initProducerID(h *Handler, request *wire.Request, body *kmsg.InitProducerIDRequest, respond wire.Responder) {
	response := body.ResponseKind().(*kmsg.InitProducerIDResponse)
	answer := func(id int64, epoch int16, err *kerr.Error) {
		response.ErrorCode = wire.Code(err)
		response.ProducerID = id
		response.ProducerEpoch = epoch
		respond(wire.Response{Body: response})
	}
	switch {
	case body.TransactionalID != nil && *body.TransactionalID == "":
		answer(-1, -1, kerr.InvalidRequest)
	case body.Version >= 3 && (body.ProducerID < 0) != (body.ProducerEpoch < 0):
		answer(-1, -1, kerr.InvalidRequest)
	case body.TransactionalID != nil:
		h.Transactions.InitProducerID(body, request.Conn.Client(), bodyOf[*kmsg.InitProducerIDResponse](respond))
	default:
		h.ProducerIDs.Next(func(id int64, err *kerr.Error) {
			if err != nil {
				answer(-1, -1, err)
				return
			}
			answer(id, 0, nil)
		})
	}
}

// maxProducerIDWaiters limits how many requests may wait for a block of producer IDs.
const maxProducerIDWaiters = 10_000

// ProducerIDs hands out producer IDs from blocks that the controller allocates to this broker. When the broker stops,
// the rest of its block is discarded. It is safe for concurrent use.
type ProducerIDs struct {
	Controller Controller
	NodeID     int32
	Epoch      func() int64 // returns the broker's registration epoch

	mu      sync.Mutex
	first   int64 // next id of the block
	left    int32
	waiting []func(int64, *kerr.Error) // not empty while a block is being requested
}

// Next calls done with a new producer id. done must not block.
func (p *ProducerIDs) Next(done func(int64, *kerr.Error)) {
	p.mu.Lock()
	if p.left > 0 {
		id := p.first
		p.first++
		p.left--
		p.mu.Unlock()
		done(id, nil)
		return
	}
	if len(p.waiting) >= maxProducerIDWaiters {
		p.mu.Unlock()
		done(-1, kerr.CoordinatorLoadInProgress) // the producer tries again
		return
	}
	p.waiting = append(p.waiting, done)
	ask := len(p.waiting) == 1
	p.mu.Unlock()
	if ask {
		p.ask()
	}
}

// ask requests a block of IDs from the controller. The waiting callers then call Next again, which asks for another
// block if this one runs out.
func (p *ProducerIDs) ask() {
	request := kmsg.NewPtrAllocateProducerIDsRequest()
	request.BrokerID = p.NodeID
	request.BrokerEpoch = p.Epoch()
	p.Controller.Decide(request, func(response kmsg.Response) {
		block := response.(*kmsg.AllocateProducerIDsResponse)
		granted := block.ErrorCode == 0 && block.ProducerIDLen > 0
		p.mu.Lock()
		waiting := p.waiting
		p.waiting = nil
		if granted {
			p.first = block.ProducerIDStart
			p.left = block.ProducerIDLen
		}
		p.mu.Unlock()
		for _, done := range waiting {
			if granted {
				p.Next(done)
			} else {
				done(-1, kerr.CoordinatorLoadInProgress) // as in Kafka, so that clients try again
			}
		}
	})
}
