package brokersim

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// recoveryTimeout returns how long an election waits for absent replicas. Once it expires, a replica that has
// silently lost records may become leader. Clusters that lose files therefore use a timeout that outlasts any fault.
// Other clusters use a short timeout that often expires, which must not lose any records.
func (c *Cluster) recoveryTimeout() time.Duration {
	if c.losesDisks {
		return 45 * time.Second
	}
	return 2 * time.Second
}

// loseFile crashes all nodes, and then damages a random file on one node, as a file system repair might. That node
// may refuse to start, but the others must lose nothing.
func (c *Cluster) loseFile(n *machine) {
	c.stopAll(c.s.Random.IntN(2) == 0)
	// Pick the kind of file first. Otherwise we would almost always hit a segment or an index.
	kinds := map[string][]string{}
	for _, file := range filesIn(n.disk, "data") {
		kind := strings.TrimLeft(path.Base(file), "0123456789-")
		if strings.HasPrefix(file, "data/quorum") {
			kind = "quorum/" + kind
		}
		kinds[kind] = append(kinds[kind], file)
	}
	names := append(slices.Sorted(maps.Keys(kinds)), ".log", ".log", ".log", "quorum/.log", "quorum/.log")
	if files := kinds[names[c.s.Random.IntN(len(names))]]; len(files) > 0 {
		c.spoil(n, files[c.s.Random.IntN(len(files))])
	}
}

// loseLastSegments crashes all nodes, and then damages the last segment of every log on one node.
func (c *Cluster) loseLastSegments(n *machine) {
	c.stopAll(c.s.Random.IntN(2) == 0)
	last := map[string]string{}
	for _, file := range filesIn(n.disk, "data") {
		if path.Ext(file) == ".log" && !strings.HasPrefix(file, "data/quorum") {
			last[path.Dir(file)] = file
		}
	}
	for _, file := range slices.Sorted(maps.Values(last)) {
		c.spoil(n, file)
	}
}

// spoil removes a file, empties it, cuts off its tail or overwrites a block with zeros.
func (c *Cluster) spoil(n *machine, file string) {
	n.lostFile = true
	n.needsSpace = true
	if path.Base(file) == "backup-receipts.json" {
		n.lostReceiptsAt = c.s.now
	}
	if tp, ok := partitionOf(strings.TrimPrefix(path.Dir(file), "data/")); ok && strings.Count(file, "/") == 2 {
		c.damaged = append(c.damaged, damaged{n.id, tp})
	}
	data, err := vfs.ReadFile(n.disk, file)
	if err != nil {
		c.Fail("I11: %v", err)
	}
	// Most of an active segment is preallocated zeros, so aim at the part that holds data.
	at := c.s.Random.IntN(1 + len(bytes.TrimRight(data[:max(0, len(data)-syncPointSize)], "\x00")))
	switch c.s.Random.IntN(4) {
	case 0:
		c.Say("%s on node %d is missing", file, n.id)
		if err = n.disk.Remove(file); err == nil {
			err = n.disk.SyncDir(path.Dir(file))
		}
	case 1:
		c.Say("the block with byte %d of %s on node %d is lost", at, file, n.id)
		c.overwrite(n, file, int64(at-at%vfs.BlockSize), func(b []byte) { clear(b) })
	case 2:
		at = 0
		fallthrough
	default:
		c.Say("%s on node %d is cut from %d to %d bytes", file, n.id, len(data), at)
		err = vfs.ReplaceFile(n.disk, path.Dir(file), path.Base(file), data[:at])
	}
	if err != nil {
		c.Fail("I11: %v", err)
	}
}
