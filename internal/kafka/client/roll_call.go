package client

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// roll is the immutable result of a roll call.
type roll struct {
	ended time.Time
	// brokers maps the broker IDs in the metadata to their addresses.
	brokers map[int32]string
	// present records whether each probed address answered.
	present map[string]bool
}

// missed reports whether an address was called and didn't answer.
func (r *roll) missed(address string) bool {
	present, called := r.present[address]
	return called && !present
}

// rollValidity is how long to wait before probing absent brokers again, since probing a hung broker takes seconds.
const rollValidity = 10 * time.Second

// CallRoll finds out which brokers answer. Until the next roll call, requests avoid the other brokers, or fail without waiting
// for them. It requires Config.Inspect, and fails like [Client.Ping] if no broker answers.
//
// A cluster without a controller can't remove dead brokers from its metadata. Without a roll call, each request that happens to
// go to a dead machine would wait for its own timeout. CallRoll waits for all brokers at once, for Config.RetryTimeout.
func (c *Client) CallRoll(ctx context.Context) error {
	addresses := slices.Clone(c.cfg.Bootstrap)
	if last := c.switchboard.lastRoll(); last != nil {
		if c.stillHolds(ctx, last) {
			return nil
		}
		addresses = slices.AppendSeq(addresses, maps.Values(last.brokers))
	}
	result, err := c.callAll(ctx, addresses, c.cfg.RetryTimeout)
	if err != nil {
		return c.noAnswer(ctx, err)
	}
	result.ended = time.Now()
	c.switchboard.apply(result)
	var seeds []string
	for address, present := range result.present {
		if present {
			seeds = append(seeds, address)
		}
	}
	if err := kgoOf(c.kgo).UpdateSeedBrokers(seeds...); err != nil {
		return err
	}
	return c.Ping(ctx) // refreshes kgo's broker list
}

// stillHolds reports whether the last roll call is still valid. For a healthy cluster, it checks over the existing
// connections to avoid new logins.
func (c *Client) stillHolds(ctx context.Context, last *roll) bool {
	if len(c.Absent()) > 0 {
		return time.Since(last.ended) < rollValidity
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RetryTimeout)
	defer cancel()
	var failed atomic.Bool
	var calls sync.WaitGroup
	for _, broker := range kgoOf(c.kgo).DiscoveredBrokers() {
		calls.Go(func() {
			brokers, err := listBrokers(ctx, broker)
			if err != nil || len(brokers) != len(last.brokers) {
				failed.Store(true)
			}
		})
	}
	calls.Wait()
	return !failed.Load()
}

// callAll probes the given addresses and every broker listed in their responses. After the first answer, it waits at
// most grace for the rest. It fails only if no broker answers.
func (c *Client) callAll(ctx context.Context, addresses []string, grace time.Duration) (*roll, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		address string
		brokers []kmsg.MetadataResponseBroker
		err     error
	}
	answers := make(chan answer)
	result := &roll{brokers: map[int32]string{}, present: map[string]bool{}}
	call := func(address string) {
		if _, called := result.present[address]; called {
			return
		}
		result.present[address] = false
		go func() {
			brokers, err := c.callAddress(ctx, address)
			answers <- answer{address, brokers, err}
		}()
	}
	for _, address := range addresses {
		call(address)
	}

	var failure error
	var deadline *time.Timer // starts with the first answer
	for received := 0; received < len(result.present); received++ {
		a := <-answers
		if a.err != nil {
			failure = a.err
			continue
		}
		if deadline == nil {
			deadline = time.AfterFunc(grace, cancel)
		}
		result.present[a.address] = true
		for _, b := range a.brokers {
			result.brokers[b.NodeID] = hostPort(b.Host, b.Port)
			call(result.brokers[b.NodeID])
		}
	}
	if deadline == nil {
		return nil, failure
	}
	deadline.Stop()
	return result, nil
}

// callAddress asks one address for its broker list. It uses a separate kgo client, because closing the client is the
// only way to interrupt a hung handshake.
func (c *Client) callAddress(ctx context.Context, address string) ([]kmsg.MetadataResponseBroker, error) {
	unguarded := c.cfg
	unguarded.hangs = nil // the call must also reach an address that is cut off
	k, err := kgo.NewClient(append(protocolOptions(c), kgo.SeedBrokers(address), kgo.Dialer(unguarded.dial), kgo.DisableClientMetrics())...)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	brokers, err := listBrokers(ctx, k.SeedBrokers()[0])
	if c.cfg.hangs != nil {
		c.cfg.hangs.observe(address, err)
	}
	return brokers, err
}

func listBrokers(ctx context.Context, broker kmsg.Requestor) ([]kmsg.MetadataResponseBroker, error) {
	response, err := brokersRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	return response.Brokers, nil
}

// Absent returns, in order, the brokers that the metadata lists as running but that missed the last roll call.
func (c *Client) Absent() (ids []int32) {
	if last := c.switchboard.lastRoll(); last != nil {
		for id := range last.brokers {
			if !c.Reachable(id) {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// Reachable reports whether it is worth asking a broker. That is false for a broker that missed the last roll call, and for
// -1, the leader of an offline partition.
func (c *Client) Reachable(broker int32) bool {
	if last := c.switchboard.lastRoll(); last != nil {
		if address, called := last.brokers[broker]; called {
			return last.present[address]
		}
	}
	return broker >= 0
}

// Controller returns a requestor for read-only requests to the controller. If any broker failed to answer
// [Client.CallRoll], that broker may be the controller. So the requests then go to a responsive broker, which
// forwards them or answers from its own state.
func (c *Client) Controller() kmsg.Requestor {
	if len(c.Absent()) == 0 {
		return c
	}
	return kgoOf(c.kgo).SeedBrokers()[0]
}

// IsOutage reports whether a request has failed only because a broker or a partition is unavailable.
func IsOutage(err error) bool {
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		return !slices.ContainsFunc(shards.Errs, func(shard kadm.ShardError) bool { return !IsOutage(shard.Err) })
	}
	if refusal, ok := errors.AsType[*kerr.Error](err); ok {
		return refusal.Retriable && !errors.Is(err, ErrUnknownTopic)
	}
	_, network := errors.AsType[net.Error](err)
	return (network || errors.Is(err, io.EOF)) && !errors.Is(err, ErrAccess)
}
