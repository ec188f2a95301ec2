package txn

// predatesRecovery reports whether a producer id was handed out before the cluster last recovered a lost quorum. Such
// a producer is fenced, and its transactional id gets a new producer id at the next InitProducerID.
//
// A recovery can lose the end of any partition, including this shard's. Suppose that the shard has gone back to
// transaction 28, which the producer later aborted, and the producer now asks to commit transaction 62. In the first
// protocol both have the same epoch, so the shard would commit the records of 28 and confirm 62.
func (s *Shard) predatesRecovery(producerID int64) bool {
	return producerID >= 0 && producerID < s.cfg.Generation.FirstProducerID
}
