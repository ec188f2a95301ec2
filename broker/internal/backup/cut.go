package backup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// # Why a cut is consistent
//
// Each leader notes its log ends, and from then on neither acknowledges nor serves any later record (replica/hold.go).
// The coordinator releases the leaders only after all of them have answered. So there is an instant T at which all
// holds overlap, and at T nobody has seen a record beyond the noted ends. The cut is what the disks could contain
// after a power failure at T.
//
// For example, a client reads an order from broker 1, and then writes its payment to broker 2. If the payment is in
// the cut, it was written before T. So the order was read before T, and it is in the cut too.
//
// A leader ends its hold by itself after a few milliseconds, so that a failed coordinator can't block producers. It
// then says so when it is released, and the cut is void. No clock has to be right for this.
//
// The cut is also void if the metadata changes during the hold, because a new leader wouldn't be holding.

const (
	// The limit of a hold adapts to the network, within these bounds.
	minHoldLimit = 50 * time.Millisecond
	maxHoldLimit = time.Second
	// requestTimeout limits one request to a broker.
	requestTimeout = 10 * time.Second
)

// errVoid means that a cut failed because of bad timing, so that another attempt is likely to succeed.
var errVoid = errors.New("the brokers couldn't be held at the same instant")

// cut is one attempt to note all log ends.
type cut struct {
	round   uint64
	members []*member
	// image and time describe the instant at which all members were holding.
	image *metadata.Image
	time  time.Time
}

// member is a broker that takes part in a round.
type member struct {
	id   int32
	plan *prepareRequest
	// err is the first request's failure. The member gets no further requests.
	err                      error
	prepared, hold, released response
	report                   report
}

// take prepares, holds and releases the members. It returns false if the node is stopping.
func (k *cut) take(ask asker, cfg *Config) bool {
	began := cfg.Now()
	if !k.prepare(ask, cfg) {
		return false
	}
	limit := min(max(4*cfg.Now().Sub(began), minHoldLimit), maxHoldLimit)
	if slices.ContainsFunc(k.members, (*member).failed) {
		limit = minHoldLimit // the time was spent waiting for that member
	}
	if !k.forEach(cfg, func(m *member) (err error) {
		m.hold, err = ask(m.id, &request{Round: k.round, Hold: &holdRequest{Limit: limit}})
		return err
	}) {
		return false
	}
	k.image = cfg.Cluster.Image()
	k.time = cfg.Now()
	return k.forEach(cfg, func(m *member) (err error) {
		m.released, err = ask(m.id, &request{Round: k.round, Release: &struct{}{}})
		return err
	})
}

// prepare sends the members their plans. It returns false if the node is stopping.
func (k *cut) prepare(ask asker, cfg *Config) bool {
	return k.forEach(cfg, func(m *member) (err error) {
		m.prepared, err = ask(m.id, &request{Round: k.round, Prepare: m.plan})
		return err
	})
}

// collect starts the members' uploads and waits for their reports. It returns false if the node is stopping.
func (k *cut) collect(ask asker, cfg *Config, epoch int32) bool {
	return k.forEach(cfg, func(m *member) error {
		for {
			answer, err := ask(m.id, &request{Round: k.round, Upload: &struct{}{}})
			if err != nil {
				return err
			}
			if answer.Report != nil {
				m.report = *answer.Report
				return nil
			}
			if now, leads := cfg.Cluster.Leads(); !leads || now != epoch {
				return errors.New("the controller has changed")
			}
		}
	})
}

func (m *member) failed() bool { return m.err != nil }

// forEach calls send for all members that haven't failed, at the same time.
func (k *cut) forEach(cfg *Config, send func(*member) error) bool {
	return cfg.Parallel(len(k.members), len(k.members), func(i int) {
		if m := k.members[i]; !m.failed() {
			m.err = send(m)
		}
	})
}

// check returns an error unless the noted ends of all partitions describe one instant.
func (k *cut) check() error {
	for topic, p := range k.image.Partitions() {
		if !k.image.Alive(p.Leader) {
			return fmt.Errorf("partition %s-%d has no leader, and an instant without it would be inconsistent: start its brokers. `leat cluster brokers` says what to do if they are lost", topic.Name, p.ID)
		}
		if !slices.ContainsFunc(k.members, func(m *member) bool { return m.id == p.Leader }) {
			return fmt.Errorf("%w: the leaders changed", errVoid)
		}
	}
	for _, m := range k.members {
		switch {
		case m.failed():
			return fmt.Errorf("broker %d: %w", m.id, m.err)
		case !m.released.Held:
			return fmt.Errorf("%w: broker %d had to wait too long for the others. Check the load and the network", errVoid, m.id)
		case m.hold.MetadataOffset != k.image.Offset() || m.released.MetadataOffset != k.image.Offset():
			return fmt.Errorf("%w: the metadata changed meanwhile, or broker %d hasn't applied it yet", errVoid, m.id)
		}
	}
	return nil
}
