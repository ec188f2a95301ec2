package broker

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

const (
	// otherBrokersTimeout keeps a node that is stuck in startup from blocking the other nodes forever.
	otherBrokersTimeout = 30 * time.Second
	otherBrokersPoll    = 20 * time.Millisecond
)

// awaitOtherBrokers keeps clients out until the default replication factor has settled.
//
// The default follows the number of registered brokers, and the brokers of a new cluster register one after the
// other. If the first broker served clients at once, an app that was waiting for it would get topics with one replica.
// Registrations are permanent, so this never delays a start once three brokers have registered.
func (b *Broker) awaitOtherBrokers(ctx context.Context) error {
	if !slices.Contains(b.cfg.Roles, BrokerRole) || b.enoughBrokersRegistered() {
		return nil
	}
	b.logger.Info().Msg("waiting for the other brokers to register")
	timeout := time.After(otherBrokersTimeout)
	for !b.enoughBrokersRegistered() {
		select {
		case <-time.After(otherBrokersPoll):
		case <-timeout:
			b.logger.Warn().Msg("some brokers are running but have not registered, so new topics will get fewer replicas. Check the logs of those brokers")
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-b.Done():
			return b.Err()
		}
	}
	return nil
}

func (b *Broker) enoughBrokersRegistered() bool {
	registered := len(b.node.Log.Published().Brokers())
	return registered >= min(b.membership.RunningBrokers(), metadata.SafeReplicationFactor)
}

// warnAboutMinInSync reports a cluster-wide min.insync.replicas that the operator may not expect.
func (b *Broker) warnAboutMinInSync() {
	if !slices.Contains(b.cfg.Roles, BrokerRole) {
		return // a node that is only a controller may not have read the metadata yet
	}
	own, configured := b.cfg.Topics.Defaults[metadata.MinInSyncKey]
	inForce := b.node.Log.Published().TopicConfigDefaults(-1, b.cfg.Topics.Defaults)[metadata.MinInSyncKey]
	switch {
	case configured && own != inForce:
		b.logger.Warn().Msgf("this node's min.insync.replicas has no effect, because all nodes use the cluster's value. "+
			"Change it with `leat config set brokers min.insync.replicas=%s`", own)
	case !configured && inForce == "1" && b.cfg.clustered():
		// Pre-release versions stored their default of 1. We can't tell that from an operator's choice, so warn instead of
		// changing it.
		b.logger.Warn().Msg("the cluster has min.insync.replicas=1, so an acknowledged record may be on only one disk. " +
			"Return to the default with `leat config set brokers --unset min.insync.replicas`")
	}
}
