package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/peer"
)

const (
	// greetingInterval is how often to look for nodes that haven't seen this data directory's latest history.
	greetingInterval = 500 * time.Millisecond
	// historyStep is how often the data directory's history is extended. Other nodes use the history to recognize an old
	// copy of the directory.
	historyStep = time.Minute
)

// markOutdated marks the data directory as outdated, and returns reason with advice for the operator. reason must
// wrap [quorum.ErrOutdated].
func (b *Broker) markOutdated(reason error) error {
	marked := vfs.ReplaceFile(b.disk, b.cfg.quorumDir(), quorum.OutdatedFile, []byte(reason.Error()+"\n"))
	return errors.Join(b.explainOutdated(reason), marked)
}

func (b *Broker) explainOutdated(reason error) error {
	if b.cfg.tuning.Rejoin {
		return fmt.Errorf("%s: %w: start the node once more with --rejoin, and it will join as a new member", b.cfg.DataDir, reason)
	}
	return fmt.Errorf("%s: %s: start the node with its current directory if that still exists, or add --rejoin (rejoin.enable=true) "+
		"to join the running cluster as a new member, which copies what it lacks from the other nodes. "+
		"If the cluster has lost its quorum, use `leat cluster quorum recover` instead", b.cfg.DataDir, reason)
}

// rejoinIfOutdated checks whether the data directory is marked as outdated. If so, it fails unless rejoin.enable is
// set, in which case it moves the metadata log aside. The node then receives a new directory ID, so it can't vote
// until it has caught up, and the controller treats its replicas as lost until they are back in sync.
func (b *Broker) rejoinIfOutdated() error {
	disk := b.disk
	dir := b.cfg.quorumDir()
	switch err := quorum.OutdatedMark(disk, dir); {
	case !errors.Is(err, quorum.ErrOutdated):
		return err
	case !b.cfg.tuning.Rejoin:
		return b.explainOutdated(err)
	case !b.cfg.clustered():
		return invalid("rejoin.enable", "true", "the node cannot find its cluster: set gossip.join")
	}
	if err := b.book.Keep(func(p *node.AddressPage) { p.BrokerEpoch = nil }); err != nil {
		return err
	}
	aside := dir + datadir.OutdatedSuffix
	if err := disk.RemoveAll(aside); err != nil {
		return err
	}
	if err := disk.Rename(dir, aside); err != nil {
		return err
	}
	b.logger.Warn().Str("old_metadata", aside).
		Msg("the data directory is outdated: joining the cluster as a new member")
	return disk.SyncDir(b.cfg.DataDir)
}

// lineage implements peer.Config.Lineage.
func (b *Broker) lineage() peer.Lineage {
	return peer.Lineage{History: b.book.Page().History, Generation: b.node.Log.Generation()}
}

// judgeDialer implements peer.ListenerConfig.Judge.
func (b *Broker) judgeDialer(dialer peer.Identity, lineage peer.Lineage) peer.Verdict {
	switch order := b.node.Log.CompareGeneration(lineage.Generation); {
	case order < 0:
		b.fail(node.ErrOldGeneration)
		return peer.ListenerMissedRecovery
	case order > 0:
		return peer.DialerMissedRecovery
	}
	oldCopy, err := b.book.Witness(dialer, lineage)
	if err != nil {
		b.logger.Debug().Err(err).Int32("node", dialer.Node).Msg("cannot store the history of a node")
	}
	if oldCopy {
		return peer.DialerIsOldCopy
	}
	return peer.Accepted
}

// greetNodes sends the data directory's history to every other node, and resends it whenever it is extended. Until
// this node has heard of a controller, it also keeps asking whether it is still a member.
func (b *Broker) greetNodes() {
	shown := map[string]bool{}
	knewController := false
	warned := false
	extended := time.Now()
	b.every("greetings", greetingInterval, func() {
		knewController = knewController || b.Controller() >= 0
		if !knewController {
			b.membership.CheckVote()
		}
		if conflict := b.gossip.Conflict(); conflict != nil && !warned {
			warned = true
			b.logger.Warn().Err(conflict).Msg("this node ignores another one. If both should be in one cluster, stop the one whose disk was replaced or copied, " +
				"and keep its data directory. Start it with an empty directory, without --bootstrap-expect, and with --join naming a node of the right cluster")
		}
		if time.Since(extended) >= historyStep {
			extended = time.Now()
			clear(shown)
			if err := b.book.Keep(func(p *node.AddressPage) { p.History = p.History.Extend(time.Now().UnixMilli()) }); err != nil {
				b.logger.Warn().Err(err).Msg("cannot store the history of the data directory: other nodes may not recognize an old copy of it")
			}
		}
		for _, m := range b.gossip.Members() {
			if m.Node >= 0 && m.Node != b.cfg.NodeID && !shown[m.Name] {
				shown[m.Name] = network{b}.Probe(m.Node) == nil
			}
		}
	})
}

// awaitCluster blocks startup until done is closed, periodically logging what the node is waiting for.
func (b *Broker) awaitCluster(ctx context.Context, done <-chan struct{}) error {
	for pause := 3 * time.Second; ; pause = 30 * time.Second {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("start the broker: %w: %s", ctx.Err(), b.obstacle())
		case <-b.Done():
			return b.Err()
		case <-time.After(pause):
			b.logger.Warn().Msg("this node is not ready yet: " + b.obstacle())
		}
	}
}

// obstacle returns the likely reason why the node is not ready, and what to do.
func (b *Broker) obstacle() string {
	if !b.cfg.clustered() {
		if b.Controller() < 0 {
			return "there is no active controller. If the data directory comes from a cluster, set gossip.join"
		}
		return "it is opening its logs"
	}
	switch conflict := b.gossip.Conflict(); {
	case conflict != nil:
		return conflict.Error() + ". If the data directory of this node was replaced, start it with its own directory, " +
			"or with an empty one and its --node-id to join as a new member"
	case b.node != nil && b.Controller() >= 0:
		return "it is registering with the controller and opening its logs"
	case b.membership.Outcome() == nil && b.cfg.mayHaveForgottenItsCluster():
		return fmt.Sprintf("its data directory is new. It will form a new cluster, unless an existing one finds it within %v", b.cfg.tuning.Cluster.Session)
	case len(b.gossip.Members()) < 2:
		return "it has found no other node. Start them, and check gossip.join, cluster.name and the keys or certificates. " +
			"A node whose data directory was emptied needs --join and its --node-id"
	case b.membership.Outcome() == nil && b.restoreFrom.bucket != nil && b.cfg.BootstrapExpect > 1:
		return fmt.Sprintf("the restore needs %d controllers (bootstrap.expect) and %d brokers (restore.brokers). "+
			"Start them, and give each of them a --node-id", b.cfg.BootstrapExpect, b.cfg.restoreBrokers())
	case b.membership.Outcome() == nil && b.restoreFrom.bucket != nil:
		return "the restore has not begun. It needs as many controllers and brokers as the first controller's bootstrap.expect " +
			"and restore.brokers say. Start them, and give each of them a --node-id"
	case b.membership.Outcome() == nil:
		return "the nodes that it has found have not formed a cluster. Start as many controllers as bootstrap.expect says"
	}
	return "it cannot reach an active controller. Start a majority of the voters, and check that the nodes reach each other at inter.node.listener. " +
		"If a majority has lost its disks, see `leat cluster quorum recover --help`"
}

// obeyVerdict implements peer.Config.Judged.
func (b *Broker) obeyVerdict(by int32, verdict peer.Verdict) {
	switch verdict {
	case peer.DialerIsOldCopy:
		b.fail(fmt.Errorf("%w: it is an old copy, and node %d has seen a later state of it", quorum.ErrOutdated, by))
	case peer.DialerMissedRecovery:
		b.fail(node.ErrOldGeneration)
	}
}
