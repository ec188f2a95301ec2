package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// identityFile names the node that a data directory belongs to, like Kafka's file of that name.
const identityFile = "meta.properties"

// dataFormat is the version of the data directory's file formats. A broker refuses to open a directory with a
// different version.
const dataFormat = "1"

// identity is the parsed content of meta.properties.
type identity struct {
	node      int32 // 0: the directory is new
	cluster   string
	directory string
}

// readIdentity returns the node that a data directory belongs to, the zero value for a new one.
func readIdentity(files vfs.FS, dir string) (identity, error) {
	if _, err := files.Stat(path.Join(dir, "backup.begin")); err == nil { // Leat 0.2 checks that the archive is complete, and removes this file
		return identity{}, fmt.Errorf("data directory %s is an extracted archive of Leat 0.1: restore it with Leat 0.2 first", dir)
	}
	content, err := vfs.ReadFile(files, path.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, nil
	}
	if err != nil {
		return identity{}, fmt.Errorf("data directory %s: %w", dir, err)
	}
	owner, err := parseIdentity(string(content))
	if err != nil {
		return identity{}, fmt.Errorf("data directory %s: %s: %w", dir, identityFile, err)
	}
	return owner, nil
}

// admit returns an error if the configured node ID doesn't match the data directory's.
func (i identity) admit(c *Config) error {
	if i.node > 0 && c.NodeID > 0 && c.NodeID != i.node {
		return invalid("node.id", strconv.Itoa(int(c.NodeID)), fmt.Sprintf("data directory %s belongs to node %d", c.DataDir, i.node))
	}
	return nil
}

// keep writes the node's identity to its data directory. It fails if the directory belongs to another node or
// cluster. A directory can't change owners, because its metadata log contains the node's ID.
func (i identity) keep(files vfs.FS, dir string, o *quorum.Outcome) error {
	switch {
	case i.node > 0 && i.node != o.Node:
		return invalid("node.id", strconv.Itoa(int(o.Node)), fmt.Sprintf("data directory %s belongs to node %d", dir, i.node))
	case i.cluster != "" && i.cluster != o.Cluster:
		return fmt.Errorf("%w: data directory %s belongs to cluster %s, but the other nodes are in cluster %s: join the directory's own cluster, or use another directory",
			ErrConfig, dir, i.cluster, o.Cluster)
	}
	next := identity{o.Node, o.Cluster, metadata.UUID(o.Directory.ID()).String()}
	if next == i {
		return nil
	}
	content := fmt.Sprintf("version=1\nleat.format=%s\nnode.id=%d\ncluster.id=%s\ndirectory.id=%s\n", dataFormat, next.node, next.cluster, next.directory)
	return vfs.ReplaceFile(files, dir, identityFile, []byte(content))
}

func parseIdentity(content string) (identity, error) {
	values := map[string]string{}
	for line := range strings.Lines(content) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[name] = value
	}
	if format := values["leat.format"]; format != dataFormat {
		return identity{}, fmt.Errorf("leat.format is %.20q, but this program reads only %q. "+
			"Apache Kafka or another version of Leat wrote the directory: start that program with it, or use an empty directory",
			format, dataFormat)
	}
	id, err := strconv.ParseInt(values["node.id"], 10, 32)
	if err != nil {
		return identity{}, fmt.Errorf("node.id %.20q is not a number", values["node.id"])
	}
	return identity{node: int32(id), cluster: values["cluster.id"], directory: values["directory.id"]}, nil
}
