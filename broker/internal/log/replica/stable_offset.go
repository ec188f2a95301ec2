package replica

// BlockedAt returns the last stable offset, if a transaction is holding that offset in place.
func (r *Replica) BlockedAt() (offset int64, blocked bool) {
	if r.log == nil {
		return 0, false
	}
	return r.log.FirstUnstableOffset(r.HighWatermark())
}
