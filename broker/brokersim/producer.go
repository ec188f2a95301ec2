package brokersim

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// producer is an idempotent producer. It sends one batch at a time with acks=all, until it is
// acknowledged.
type producer struct {
	client    *Client
	topics    []string
	moved     bool // exempt from the check that producers make progress while a node is down
	id        int64
	sequences map[TopicPartition]int32
	acked     int
	busy      bool   // it is sending a batch
	goOn      bool   // keep producing even though faults have ended
	state     string // for error messages
}

func (p *producer) run() {
	x := p.client
	s := x.c.s
	p.begin()
	for {
		p.busy = false
		s.Sleep(s.Between(time.Millisecond, 200*time.Millisecond))
		if x.c.healed && !p.goOn {
			continue
		}
		if s.Chance(5) {
			p.begin() // as if restarted
		}
		p.busy = true
		p.produce(TopicPartition{p.topics[s.Random.IntN(len(p.topics))], s.Random.Int32N(2)})
	}
}

// begin gets a producer id.
func (p *producer) begin() {
	p.busy = true
	p.state = "a producer id"
	clear(p.sequences)
	p.id = p.client.InitProducer()
}

// InitProducer returns a new ID for an idempotent producer. It retries until it succeeds.
func (x *Client) InitProducer() (id int64) {
	s := x.c.s
	for id = -1; id < 0; s.Sleep(20 * time.Millisecond) {
		r := kmsg.NewPtrInitProducerIDRequest()
		r.SetVersion(4)
		if response, err := x.ask(x.anyNode(), r); err == nil && response.(*kmsg.InitProducerIDResponse).ErrorCode == 0 {
			id = response.(*kmsg.InitProducerIDResponse).ProducerID
		}
	}
	x.c.checks.producerID(id, x.address)
	return id
}

// produce sends a batch until it is acknowledged.
func (p *producer) produce(tp TopicPartition) {
	x := p.client
	c := x.c
	if _, started := p.sequences[tp]; !started {
		p.sequences[tp] = c.firstSequence(p.id, tp)
	}
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(p.id, 0, p.sequences[tp])
	count := 1 + c.s.Random.IntN(3)
	var values []string
	for n := range count {
		value := fmt.Sprintf("%d:%d:%s", p.id, record.AddSequence(p.sequences[tp], int32(n)), strings.Repeat("x", c.s.Random.IntN(300)))
		values = append(values, value)
		b.Append(c.s.Time().UnixMilli(), nil, []byte(value), nil)
	}
	batch := b.Build(nil)
	c.stats.Produced++
	for try := 0; ; try++ {
		if try > 0 {
			c.stats.ProduceRetries++
			c.s.Sleep(c.s.Between(time.Millisecond, 50*time.Millisecond))
		}
		p.state = fmt.Sprintf("node %d to take %v", x.leaders[tp], tp)
		offset, err := x.append(tp, 11, nil, batch)
		if err == nil {
			c.stats.Acknowledged++
			p.acked++
			c.checks.acknowledged(tp, offset, values)
			next := record.AddSequence(p.sequences[tp], int32(count))
			if next < p.sequences[tp] {
				c.stats.SequencesWrapped++
			}
			p.sequences[tp] = next
			return
		}
		p.state += ": " + err.Error()
		switch err {
		case kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch, kerr.CorruptMessage, kerr.InvalidRecord:
			c.Fail("I3: producer %d got the error %v for sequence %d of %v, but all earlier ones were acknowledged", p.id, err, p.sequences[tp], tp)
			return
		}
	}
}
