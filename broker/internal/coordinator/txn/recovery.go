package txn

// predatesRecovery reports whether a producer ID was allocated before the cluster last recovered from a lost quorum.
// Such a producer is fenced, and the next InitProducerID assigns a new producer ID.
//
// A recovery can lose the tail of any partition, including this shard's. Suppose the shard has been rolled back to
// transaction 28, which the producer later aborted, and the producer now asks to commit transaction 62. In protocol
// V1 both have the same epoch, so the shard would commit transaction 28's records and report that transaction 62
// succeeded.
func (s *Shard) predatesRecovery(producerID int64) bool {
	return producerID >= 0 && producerID < s.cfg.Generation.FirstProducerID
}
