package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// alterTimeout is the timeout of an AlterPartition request.
	alterTimeout = 10 * time.Second
	// alterPause is the time between two attempts.
	alterPause = 50 * time.Millisecond
)

// alterer sends ISR proposals for all partitions to the controller. Proposals made while a request is in flight are
// batched into the next request. Its goroutine runs only while there are proposals to send.
type alterer struct {
	manager *Manager
	ctx     context.Context
	cancel  context.CancelFunc
	done    sync.WaitGroup

	mu      sync.Mutex
	queue   map[*Replica]*Proposal
	running bool
	closed  bool
}

func newAlterer(m *Manager) *alterer {
	a := &alterer{manager: m, queue: map[*Replica]*Proposal{}}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// bring queues a proposal, replacing any that is already queued for the same replica.
func (a *alterer) bring(r *Replica, p *Proposal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.manager.cfg.Cluster == nil {
		return
	}
	a.queue[r] = p
	if !a.running {
		a.running = true
		a.done.Add(1)
		a.manager.cfg.Go(func() {
			defer a.done.Done()
			a.run()
		})
	}
}

func (a *alterer) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.cancel()
	a.done.Wait()
}

func (a *alterer) run() {
	for {
		a.mu.Lock()
		batch := a.queue
		if len(batch) == 0 || a.closed {
			a.running = false
			a.mu.Unlock()
			return
		}
		a.queue = map[*Replica]*Proposal{}
		a.mu.Unlock()
		if again := a.try(batch); len(again) > 0 {
			a.manager.clock.Sleep(a.ctx, alterPause)
			a.mu.Lock()
			for r, p := range again {
				if a.queue[r] == nil {
					a.queue[r] = p
				}
			}
			a.mu.Unlock()
		}
	}
}

// try sends one request and returns the proposals that must be sent again.
func (a *alterer) try(batch map[*Replica]*Proposal) map[*Replica]*Proposal {
	ctx, cancel := context.WithTimeout(a.ctx, alterTimeout)
	defer cancel()
	request := a.request(batch)
	response, err := a.manager.cfg.Cluster.AlterPartition(ctx, request)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	answers := map[key]Alteration{}
	if err != nil {
		a.manager.logger.Debug().Err(err).Int("partitions", len(batch)).Msg("the controller refused changes of in-sync replicas. Trying again")
	} else {
		for i := range response.Topics {
			t := &response.Topics[i]
			for j := range t.Partitions {
				p := &t.Partitions[j]
				e, _ := kerr.ErrorForCode(p.ErrorCode).(*kerr.Error)
				answers[key{t.TopidID, p.Partition}] = Alteration{Err: e, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, ISR: p.ISR}
			}
		}
	}
	again := map[*Replica]*Proposal{}
	for _, r := range inOrder(batch) {
		proposal := batch[r]
		answer, ok := answers[r.key()]
		if !ok {
			answer.Err = kerr.RequestTimedOut
		}
		if r.altered(proposal, answer) {
			again[r] = proposal
		}
	}
	return again
}

func (a *alterer) request(batch map[*Replica]*Proposal) *kmsg.AlterPartitionRequest {
	request := kmsg.NewPtrAlterPartitionRequest()
	request.SetVersion(request.MaxVersion())
	request.BrokerID = a.manager.cfg.NodeID
	request.BrokerEpoch = a.manager.cfg.Cluster.BrokerEpoch()
	topics := map[[16]byte]int{}
	for _, r := range inOrder(batch) {
		proposal := batch[r]
		n, ok := topics[r.topic]
		if !ok {
			n = len(request.Topics)
			topics[r.topic] = n
			t := kmsg.NewAlterPartitionRequestTopic()
			t.Topic = r.name
			t.TopicID = r.topic
			request.Topics = append(request.Topics, t)
		}
		p := kmsg.NewAlterPartitionRequestTopicPartition()
		p.Partition = r.partition
		p.LeaderEpoch = proposal.LeaderEpoch
		p.PartitionEpoch = proposal.PartitionEpoch
		for _, member := range proposal.ISR {
			m := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
			m.BrokerID = member.ID
			m.BrokerEpoch = member.BrokerEpoch
			if m.BrokerID == request.BrokerID {
				m.BrokerEpoch = request.BrokerEpoch
			}
			p.NewEpochISR = append(p.NewEpochISR, m)
		}
		request.Topics[n].Partitions = append(request.Topics[n].Partitions, p)
	}
	return request
}

// inOrder returns the replicas sorted by topic and partition.
func inOrder(batch map[*Replica]*Proposal) []*Replica {
	return slices.SortedFunc(maps.Keys(batch), func(a, b *Replica) int { return a.key().compare(b.key()) })
}

// altered handles the controller's answer to a proposal, and logs the result.
func (r *Replica) altered(proposal *Proposal, answer Alteration) (again bool) {
	now := r.manager.clock.Now()
	r.step(func(p *Partition, fx *Effects) { again = p.Altered(proposal, answer, now, fx) })
	event := r.manager.logger.Info().Ints32("isr", answer.ISR)
	if answer.Err != nil {
		event = r.manager.logger.Debug().AnErr("answer", answer.Err)
	}
	event.Str("topic", r.name).Int32("partition", r.partition).Msg("in-sync replicas changed")
	return again
}
