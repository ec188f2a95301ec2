package plan

// CacheFigures has the metrics of the write-back cache of a store since the start of its task.
type CacheFigures struct {
	// Store is the name of the store.
	Store string
	// Hits is the number of rows found in the cache, and Misses the number of rows read from the store.
	Hits, Misses uint64
	// Writes is the number of rows written to the store and its changelog.
	Writes uint64
	// Bytes is the current size of the cache.
	Bytes int64
}

// Cached is a [Processor] with caches.
type Cached interface {
	// Caches calls f for each cache. Only the goroutine of the task calls it.
	Caches(f func(CacheFigures))
	// ReadBack makes the caches decode each value that they write, and continue with the result. A test then shows at once
	// what a serde loses, which an app would show only after a restart.
	ReadBack()
}
