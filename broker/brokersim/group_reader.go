package brokersim

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// readersGroup is the group that reads topics t0 and t1. It has readerCount members when there are no faults.
const (
	readersGroup = "readers"
	readerCount  = 3
)

// readers holds the state shared by the members of readersGroup.
type readers struct {
	*Group
	storm time.Duration // when the current rebalance storm ends
}

func (c *Cluster) startReaders() {
	g := &readers{Group: c.watchGroup(readersGroup, readerCount, c.topics...)}
	for _, instance := range []string{"reader-1", "reader-2", ""} {
		c.outside.Go((&groupReader{group: g, client: c.NewClient(), instance: instance}).live)
	}
	c.outside.Go(g.storms)
}

// storms sometimes makes all members join and leave several times a second for a while.
func (g *readers) storms() {
	c := g.checks.c
	for {
		c.s.Sleep(c.s.Between(10*time.Second, 90*time.Second))
		if !c.healed {
			c.Say("members of group %s join and leave repeatedly", readersGroup)
			c.stats.RebalanceStorms++
			g.storm = c.s.now + c.s.Between(time.Second, 5*time.Second)
		}
	}
}

func (g *readers) stormy() bool { return g.checks.c.s.now < g.storm && !g.checks.c.healed }

// groupReader runs one member of readersGroup, restarting its process after each fault.
type groupReader struct {
	group    *readers
	client   *Client
	instance string // instance ID of a static member; only used with the classic protocol
}

// live repeatedly starts a process and injects a fault into it, until the cluster heals.
func (m *groupReader) live() {
	c := m.client.c
	s := m.client.c.s
	for {
		r := m.start()
		for end := s.now + s.Between(time.Second, 40*time.Second); (s.now < end || c.healed) && !r.gone; s.Sleep(200 * time.Millisecond) {
			if m.group.stormy() {
				s.Sleep(s.Between(0, 300*time.Millisecond))
				break
			}
		}
		switch n := s.Random.IntN(4); {
		case r.gone:
			r.life.End()
		case n == 0:
			c.stats.MembersKilled++
			c.Say("member %s dies", r.id)
			r.life.End()
		case n == 1:
			c.stats.MembersPaused++
			c.Say("member %s is paused", r.id)
			r.pause()
		default:
			c.stats.MembersLeft++
			c.Say("member %s leaves", r.id)
			r.leaving = true
			for end := s.now + 5*time.Second; !r.gone && s.now < end; {
				s.Sleep(20 * time.Millisecond)
			}
			r.life.End()
		}
		if !m.group.stormy() {
			s.Sleep(s.Between(0, 5*time.Second))
		}
	}
}

// pause suspends the process, then lets it run briefly before killing it. The resumed process must do no harm, even
// if it is a static member whose successor has already joined.
func (p *readingProcess) pause() {
	c := p.client.c
	s := p.client.c.s
	p.life.Pause()
	s.Sleep(s.Between(100*time.Millisecond, 2*SessionTimeout))
	wake := func() {
		p.woken = true
		p.life.Resume()
	}
	if p.instance != nil && s.Random.IntN(2) == 0 {
		c.outside.After(s.Between(0, 3*time.Second), wake)
		c.outside.After(6*time.Second, p.life.Kill)
		return
	}
	wake()
	s.Sleep(s.Between(0, 2*time.Second))
	p.life.End()
}

func (m *groupReader) start() *readingProcess {
	p := &readingProcess{life: m.client.c.s.NewLife(), client: m.client}
	p.membership = m.group.newMember(m.client, m.instance, p.losing, p.lost)
	p.life.Go(p.run)
	return p
}

// readingProcess consumes its assigned partitions, starting at their committed offsets.
type readingProcess struct {
	*membership
	life      *Life
	client    *Client
	at        map[TopicPartition]int64 // what to read next
	committed map[TopicPartition]int64 // the last known committed offsets
	// doubt is the node that may still receive an abandoned commit request, or 0.
	doubt         int32
	leaving, gone bool
	woken         bool // the process has resumed from a pause, so its requests may be stale
}

func (p *readingProcess) run() {
	s := p.client.c.s
	p.join()
	for !p.leaving && !p.replaced {
		if p.woken {
			p.woken = false
			p.commit()
		}
		p.protocol.beat()
		if len(p.owned) > 0 {
			p.read(p.owned[s.Random.IntN(len(p.owned))])
		}
		if s.Chance(300) {
			p.commit()
		}
		s.Sleep(s.Between(10*time.Millisecond, 250*time.Millisecond))
	}
	if !p.replaced {
		p.commit()
		p.protocol.leave()
	}
	p.gone = true
}

func (p *readingProcess) join() {
	p.protocol.begin()
	p.at = map[TopicPartition]int64{}
	p.committed = map[TopicPartition]int64{}
	p.doubt = 0
}

func (p *readingProcess) losing(partitions []TopicPartition) {
	p.commit()
	p.lost(partitions)
}

func (p *readingProcess) lost(partitions []TopicPartition) {
	for _, tp := range partitions {
		delete(p.at, tp)
		delete(p.committed, tp)
	}
}

// read fetches a partition's next records. The first read starts at the committed offset.
func (p *readingProcess) read(tp TopicPartition) {
	if _, known := p.at[tp]; !known {
		offsets := p.committedOffsets([]TopicPartition{tp})
		if offsets == nil {
			p.due = 0 // send a heartbeat now, in case the partition was reassigned
			return
		}
		p.committed[tp] = offsets[tp].Offset
		p.at[tp] = max(offsets[tp].Offset, 0)
	}
	if got := p.client.read(tp, p.at[tp], readAll, 100*time.Millisecond); got != nil && len(got.Batches) > 0 {
		p.at[tp] = got.Batches[len(got.Batches)-1].NextOffset()
	}
}

// commit commits the current read positions. An earlier commit that timed out may still be in flight. That is
// harmless on the same connection, which preserves order. But it could undo a commit sent to a different node, so in
// that case the member rejoins under a new ID.
func (p *readingProcess) commit() {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.SetVersion(9)
	r.Group = p.checks.group
	r.MemberID = p.id
	r.InstanceID = p.instance
	r.Generation = p.epoch
	for _, tp := range p.owned {
		if at, known := p.at[tp]; known && at > p.committed[tp] {
			if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != tp.Topic {
				r.Topics = append(r.Topics, kmsg.OffsetCommitRequestTopic{Topic: tp.Topic})
			}
			q := kmsg.NewOffsetCommitRequestTopicPartition()
			q.Partition = tp.Partition
			q.Offset = at
			t := &r.Topics[len(r.Topics)-1]
			t.Partitions = append(t.Partitions, q)
		}
	}
	node, known := p.client.coordinators[p.key()]
	if len(r.Topics) == 0 || !known {
		return
	}
	if p.doubt != 0 && p.doubt != node {
		p.join()
		return
	}
	promised := p.checks.promised()
	response, err := p.client.askCoordinator(p.key(), r)
	if err != nil {
		p.doubt = node
		return
	}
	for _, t := range response.(*kmsg.OffsetCommitResponse).Topics {
		for _, q := range t.Partitions {
			if q.ErrorCode != 0 {
				p.client.forget(p.key())
				p.protocol.doubt()
				return
			}
			tp := TopicPartition{t.Topic, q.Partition}
			p.committed[tp] = p.at[tp]
			p.checks.acknowledged(p.id, tp, p.at[tp], promised)
		}
	}
}
