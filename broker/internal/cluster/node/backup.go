package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/cluster/recovery"
	"github.com/leatlog/leat/broker/internal/net/peer"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

func (n *Node) newBackup() *backup.Service {
	cfg := n.cfg.Backup
	cfg.Runtime = n.cfg.Runtime
	cfg.NodeID = n.ID
	book := n.cfg.Membership.cfg.Book
	cfg.DataDir = backup.DataDir{FS: book.disk, Path: book.dir}
	cfg.Cluster = backupLink{n}
	cfg.Hold = n.Replicas.Hold
	cfg.TopicDefaults = n.cfg.Replicas.TopicDefaults
	cfg.Random = n.cfg.Random
	cfg.Logger = n.cfg.Logger
	return backup.New(cfg)
}

// backupLink implements [backup.Cluster].
type backupLink struct{ n *Node }

func (l backupLink) Image() *metadata.Image     { return l.n.Log.Image() }
func (l backupLink) Published() *metadata.Image { return l.n.Log.Published() }

func (l backupLink) Leads() (epoch int32, ok bool) {
	leader, epoch := l.n.Log.Leader()
	// The metadata names a controller only once it has applied everything that its predecessors committed.
	id, activeIn := l.Image().Controller()
	return epoch, leader == l.n.ID && id == l.n.ID && activeIn == epoch
}

func (l backupLink) Confirm(epoch int32) error {
	err, running := scheduling.Await(&l.n.cfg.Runtime, func(done func(error)) { l.n.Quorum.Confirm(epoch, done) })
	if !running {
		return quorum.ErrClosed
	}
	return err
}

func (l backupLink) Ask(node int32, message []byte, timeout time.Duration) ([]byte, error) {
	response, err := l.n.cfg.Network.Ask(node, &kmsg.EnvelopeRequest{RequestData: message}, timeout)
	if errors.Is(err, peer.ErrUnsupported) {
		return nil, errors.New("it runs a version without continuous backup: the backup starts once all brokers are upgraded")
	}
	if err != nil {
		return nil, err
	}
	return response.(*kmsg.EnvelopeResponse).ResponseData, nil
}

// AwaitsRestore reports whether this broker must call RestoreReplicas before it registers. Call CatchUp first.
func (n *Node) AwaitsRestore() bool {
	return recovery.AwaitsRestore(n.Log.Published(), quorum.Replica{Node: n.ID, Directory: n.cfg.Membership.Outcome().Directory})
}

// RestoreReplicas downloads this broker's replicas of a restored cluster. [backup.Point.Restore] explains the arguments.
func (n *Node) RestoreReplicas(store backup.Store, accepted string, progress func(done, total int64)) (backup.Loss, error) {
	image := n.Log.Published()
	point, err := backup.ReopenPoint(store, image.Generation().Restore)
	if err != nil {
		return backup.Loss{}, err
	}
	var targets []backup.Target
	for topic, p := range image.Partitions() {
		// Brokers that have finished earlier may already have created topics and partitions.
		backedUp, restored := point.Image.TopicByID(topic.ID)
		if !restored || int(p.ID) >= len(backedUp.Partitions) || !slices.Contains(p.Replicas, n.ID) {
			continue
		}
		log, err := n.Replicas.OpenForRestore(image, topic, p.ID)
		if err != nil {
			return backup.Loss{}, err
		}
		targets = append(targets, backup.Target{Topic: topic.ID, Partition: p.ID, Log: log})
	}
	loss, err := point.Restore(targets, accepted, progress)
	if err != nil {
		return backup.Loss{}, err
	}
	return loss, n.markLoss(loss)
}

// markLoss sets [metadata.RestoreLossKey] on the topics that have lost records. Every broker does so before it registers,
// so no partition comes online without the mark.
func (n *Node) markLoss(loss backup.Loss) error {
	mark := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: metadata.RestoreLossKey, Value: new(loss.ID())}}
	for _, lost := range loss.Ranges {
		// The brokers that finished earlier are already serving, so the topic may have been deleted by a reset.
		topic, exists := n.Log.Published().TopicByID(lost.Topic.ID)
		if !exists || topic.Config[metadata.RestoreLossKey] == *mark[0].Value {
			continue
		}
		request := kmsg.NewPtrIncrementalAlterConfigsRequest()
		request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic.Name, Configs: mark}}
		if _, err := n.ask(request); err != nil {
			return fmt.Errorf("record the loss in the settings of topic %s: %w", topic.Name, err)
		}
	}
	return nil
}
