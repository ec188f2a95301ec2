package broker

import (
	"fmt"
	"strconv"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// checkNodeID returns an error if the configured node ID doesn't match the data directory's.
func checkNodeID(i datadir.Identity, c *Config) error {
	if i.Node > 0 && c.NodeID > 0 && c.NodeID != i.Node {
		return invalid("node.id", strconv.Itoa(int(c.NodeID)), fmt.Sprintf("data directory %s belongs to node %d", c.DataDir, i.Node))
	}
	return nil
}

// keepIdentity writes the node's identity to its data directory. It fails if the directory belongs to another node or
// cluster. A directory can't change owners, because its metadata log contains the node's ID.
func keepIdentity(i datadir.Identity, files vfs.FS, dir string, o *quorum.Outcome) error {
	switch {
	case i.Node > 0 && i.Node != o.Node:
		return invalid("node.id", strconv.Itoa(int(o.Node)), fmt.Sprintf("data directory %s belongs to node %d", dir, i.Node))
	case i.Cluster != "" && i.Cluster != o.Cluster:
		return fmt.Errorf("%w: data directory %s belongs to cluster %s, but the other nodes are in cluster %s: join the directory's own cluster, or use another directory",
			ErrConfig, dir, i.Cluster, o.Cluster)
	}
	next := datadir.Identity{Node: o.Node, Cluster: o.Cluster, Directory: metadata.UUID(o.Directory.ID()).String()}
	if next == i {
		return nil
	}
	return next.Write(files, dir)
}
