package storage

func (l *Log) Segments() int {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	return len(l.segments)
}
