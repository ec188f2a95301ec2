package replica

// Waiters returns the number of registered waiters.
func (p *Partition) Waiters() int { return len(p.waiters) - p.removed + len(p.tails) }

func (p *Partition) PartitionEpoch() int32 { return p.partitionEpoch }
