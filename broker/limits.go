package broker

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/net/server"
	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/wake"
)

// followLimits applies the limits that clients have set for this node or for all nodes (KIP-226), now and after each change.
func (b *Broker) followLimits(s *server.Server) {
	var applied map[string]string
	apply := func() {
		applied = b.node.Log.Published().Limits(b.cfg.NodeID)
		if err := b.applyLimits(s, applied); err != nil {
			b.logger.Error().Err(err).Msg("cannot apply the changed limits, so the previous ones stay: correct them with kafka-configs.sh")
		} else {
			b.logger.Info().Interface("limits", applied).Msg("limits changed")
		}
	}
	if len(b.node.Log.Published().Limits(b.cfg.NodeID)) > 0 {
		apply()
	}
	b.limitsKnown.Store(true)
	stop := background.Go(context.Background(), func(ctx context.Context) {
		for {
			changed := make(chan struct{})
			known := applied
			b.node.Log.When(func(image *metadata.Image) bool { return !maps.Equal(image.Limits(b.cfg.NodeID), known) }, 0,
				func(*metadata.Image) { close(changed) })
			if !wake.Await(ctx, changed) {
				return
			}
			apply() // not in the callback, which must not block on DNS lookups
		}
	})
	b.started("limits", neverFails(stop))
}

// applyLimits applies the configured limits, overridden by changes. If it returns an error, the limits are unchanged.
func (b *Broker) applyLimits(s *server.Server, changes map[string]string) error {
	c := b.cfg
	for name, value := range changes {
		if err := c.Set(name, value); err != nil {
			return err
		}
	}
	if c.tuning.Limits.ConnectionsPerIP == 0 && len(c.tuning.Limits.ConnectionOverrides) == 0 {
		return errors.New("max.connections.per.ip=0 without overrides would also keep out the client that could correct it")
	}
	limits, err := b.serverLimits(b.stopped, &c.tuning.Limits)
	if err != nil {
		return err
	}
	s.SetLimits(limits)
	b.logins.gate.SetLimits(c.tuning.Login.gateLimits())
	b.limits.Store(&c.tuning.Limits)
	return nil
}

func (s *loginSettings) gateLimits() (places int, timeout time.Duration, cores float64) {
	return int(s.Connections), s.Timeout, float64(runtime.GOMAXPROCS(0)) * float64(s.CPUPercent) / 100
}

// serverLimits converts the limit settings to the server's connection and request limits.
func (b *Broker) serverLimits(ctx context.Context, l *limitSettings) (server.Limits, error) {
	overrides := map[netip.Addr]int{}
	for _, text := range l.ConnectionOverrides {
		host, count, _ := metadata.SplitConnectionOverride(text)
		ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return server.Limits{}, invalid("max.connections.per.ip.overrides", text, err.Error())
		}
		for _, ip := range ips {
			overrides[ip.Unmap().WithZone("")] = count
		}
	}
	ofIP := func(ip netip.Addr) int {
		if count, ok := overrides[ip]; ok {
			return count
		}
		return int(l.ConnectionsPerIP)
	}
	connections := min(int(l.Connections), newFileBudget().connections)
	return server.Limits{RequestBytes: int(l.RequestBytes), Idle: l.ConnectionIdle, RequestTime: l.RequestReadTimeout, Memory: int(l.RequestMemory),
		Connections: &connections, ConnectionsOfIP: ofIP, Reached: b.limitReached, Waited: b.clientWaited}, nil
}

var connectionOverride = rule{form: "HOST:COUNT", accepts: func(s string) bool {
	_, _, ok := metadata.SplitConnectionOverride(s)
	return ok
}}

// groupRoom returns the enforcer for max.group.bytes.
func (b *Broker) groupRoom() *group.Room {
	return &group.Room{Bytes: func() int { return int(b.limits.Load().GroupBytes) },
		Replicas: func() (partitions, factor int) {
			if t, ok := b.node.Log.Published().Topic(metadata.OffsetsTopic); ok {
				for i := range t.Partitions {
					if replicas := t.Partitions[i].Replicas; slices.Contains(replicas, b.cfg.NodeID) {
						partitions, factor = partitions+1, max(factor, len(replicas))
					}
				}
			}
			return partitions, factor
		},
		Refused: func(client, heaviest wire.Client) { b.shareRefused("max.group.bytes", client, heaviest) }}
}

// producerLimit returns the enforcer for max.producer.ids.
func (b *Broker) producerLimit() replica.ProducerLimit {
	return replica.ProducerLimit{
		Settings: func() (int, time.Duration, bool) {
			known := b.limitsKnown.Load() // load this first, because it is stored after the limits
			l := b.limits.Load()
			return int(l.ProducerIDs), l.ProducerIDExpiration, known
		},
		Expired: func(topic string, partition int32, ids int, idle time.Duration) {
			b.idsExpired("max.producer.ids", ids).Str("topic", topic).Int32("partition", partition).Stringer("idle", idle).
				Msg("too many producer ids, so the longest idle ones expire early and their retries would be duplicates: reuse producers or raise the setting")
		}}
}

// transactionRoom returns the enforcer for max.transactional.ids. IDs are hashed to partitions, so each partition is
// given an equal part of the limit.
func (b *Broker) transactionRoom() txn.Room {
	const setting = "max.transactional.ids"
	return txn.Room{
		IDs: func() int {
			partitions := 1
			if t, ok := b.node.Log.Published().Topic(metadata.TransactionsTopic); ok {
				partitions = len(t.Partitions)
			}
			return int(b.limits.Load().TransactionalIDs) / partitions
		},
		Expired: func(client wire.Client, ids int) {
			withClient(b.idsExpired(setting, ids), client).
				Msg("too many transactional ids, so the longest idle ones expire early and their producers must start again: reuse ids or raise the setting")
		},
		Refused: func(client, heaviest wire.Client) { b.shareRefused(setting, client, heaviest) }}
}

// limitReached counts and logs that a client was refused because of a setting.
func (b *Broker) limitReached(setting string, client wire.Client) {
	b.metrics.limited.WithLabelValues(setting).Inc()
	withClient(b.logLimit(zerolog.WarnLevel, "refused", setting), client).Msg("client refused at a limit: fix the client or raise the setting")
}

// shareRefused counts and logs a request that was refused because a shared budget is exhausted. The log line names
// the heaviest client, which may not be the client that was refused.
func (b *Broker) shareRefused(setting string, client, heaviest wire.Client) {
	b.metrics.limited.WithLabelValues(setting).Inc()
	withClient(b.logLimit(zerolog.WarnLevel, "refused", setting), heaviest).Str("refused_principal", client.Principal).Stringer("refused_ip", client.IP).
		Msg("request refused at a limit. This client is the heaviest user: fix the client or raise the setting")
}

// clientWaited counts and logs that a request was delayed. It is not a warning, because the wait causes no error.
func (b *Broker) clientWaited(setting string, client wire.Client, wait time.Duration) {
	b.metrics.waited.WithLabelValues(setting).Add(wait.Seconds())
	withClient(b.logLimit(zerolog.InfoLevel, "waited", setting), client).Stringer("wait", wait).
		Msg("client slowed down at a limit: raise the setting if this happens often")
}

// idsExpired adds to the metric of IDs that were evicted early because of a limit. It returns a log event for the
// caller to complete.
func (b *Broker) idsExpired(setting string, ids int) *zerolog.Event {
	b.metrics.expired.WithLabelValues(setting).Add(float64(ids))
	return b.logLimit(zerolog.WarnLevel, "expired", setting).Int("ids", ids)
}

// logLimit begins a log line about a setting. The line is written at most once a minute for each kind of event.
func (b *Broker) logLimit(level zerolog.Level, event, setting string) *zerolog.Event {
	logger, _ := b.limitLogs.LoadOrStore([2]string{event, setting}, new(b.perMinute(1)))
	return logger.(*zerolog.Logger).WithLevel(level).Str("setting", setting)
}

func withClient(e *zerolog.Event, client wire.Client) *zerolog.Event {
	if client == (wire.Client{}) {
		return e // the client is unknown, because the stored records didn't name one
	}
	return e.Str("principal", client.Principal).Stringer("ip", client.IP)
}
