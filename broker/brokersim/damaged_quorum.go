package brokersim

import (
	"bytes"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// flippedVote records a bit flip in a node's quorum files that hasn't been detected yet. The surrounding bytes are
// kept so that we can tell whether the spot has since been overwritten.
type flippedVote struct {
	node   *machine
	file   string
	at     int64
	was    byte
	around []byte
}

// flipQuorum kills a node and flips a bit in its metadata log, a checkpoint or its vote. If the node detects the
// damage, it refuses to start and is wiped. Otherwise it never read the bit, and no harm is done. The bit is restored
// after a while, so that a later restart can't detect it just when another node has lost its disk.
func (c *Cluster) flipQuorum(n *machine) {
	n.kill(false)
	files := filesIn(n.disk, "data/quorum")
	if len(files) == 0 {
		c.Fail("I11: node %d has no metadata log", n.id)
		return
	}
	file := files[c.s.Random.IntN(len(files))]
	at, was := c.flipBit(n, file)
	if at < 0 {
		c.boot(n.id)
		return
	}
	c.flipped = &flippedVote{node: n, file: file, at: at, was: was, around: around(n.disk, file, at)}
	c.boot(n.id)
	mine := c.flipped
	c.outside.After(c.s.Between(100*time.Millisecond, 2*time.Second), func() {
		if mine != nil && c.flipped == mine {
			n.kill(false)
			c.flipBack()
			c.boot(n.id)
		}
	})
}

// filesIn returns the files in a directory and its subdirectories.
func filesIn(disk *vfs.Mem, directory string) (files []string) {
	names, err := disk.List(directory)
	if err != nil {
		return nil
	}
	for _, name := range names {
		file := directory + "/" + name
		if info, err := disk.Stat(file); err != nil || strings.HasSuffix(name, ".lock") {
			continue
		} else if info.IsDir {
			files = append(files, filesIn(disk, file)...)
		} else {
			files = append(files, file)
		}
	}
	return files
}

// around returns the bytes around a position in a file, nil if the file has become shorter.
func around(disk *vfs.Mem, file string, at int64) []byte {
	f, err := disk.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	from := max(at-16, 0)
	b := make([]byte, 32)
	n, _ := f.ReadAt(b, from)
	if from+int64(n) <= at {
		return nil
	}
	return b[:n]
}

// flipBack undoes flipQuorum's bit flip, unless that part of the file has been overwritten.
func (c *Cluster) flipBack() {
	v := c.flipped
	c.flipped = nil
	if now := around(v.node.disk, v.file, v.at); now == nil || !bytes.Equal(now, v.around) {
		return
	}
	c.overwrite(v.node, v.file, v.at, func(b []byte) { b[0] = v.was })
}
