package broker

import "github.com/leatlog/leat/broker/internal/log/storage"

// fileBudget divides the process's limit on open files, so that no part of the broker can starve another.
//
// Connections get two thirds, and the logs get about a quarter. The rest is for listeners, other nodes and the metadata
// log. Files that the journal or the backup holds open count toward the logs' quarter, and displace idle files.
type fileBudget struct {
	connections int
	logs        int // idle files are closed while the logs have more than this many open
	journaled   int // logs with records in one journal file; each keeps its active segment open
	uploaded    int // segments in one round of the backup
}

func newFileBudget() fileBudget {
	limit := openFilesLimit()
	return fileBudget{connections: limit / 3 * 2, logs: min(limit/4, storage.DefaultOpenFiles), journaled: limit / 10, uploaded: limit / 8}
}
