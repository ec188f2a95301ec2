package controller

import "github.com/leatlog/leat/internal/kafka/metadata"

// TooFewReplicas reports topics that have fewer replicas than the default replication factor.
type TooFewReplicas struct {
	Topics  []string
	Default int
}

func (TooFewReplicas) notice() {}

// defaultReplicationFactor returns the replication factor for new topics that don't specify one.
func (c *Controller) defaultReplicationFactor() int {
	return int(c.image.DefaultReplicationFactor(c.cfg.Replication))
}

// noteTooFewReplicas issues a notice if any of the topics has fewer replicas than the default.
func (c *Controller) noteTooFewReplicas(topics []*metadata.Topic) {
	notice := TooFewReplicas{Default: c.defaultReplicationFactor()}
	for _, t := range topics {
		if t.ReplicationFactor() < notice.Default {
			notice.Topics = append(notice.Topics, t.Name)
		}
	}
	if len(notice.Topics) > 0 {
		c.note(notice)
	}
}
