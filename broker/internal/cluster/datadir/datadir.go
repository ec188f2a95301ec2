// Package datadir describes the parts of a data directory that belong to the node, and not to a partition.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Quorum returns the metadata log's directory, which sits alongside the partition directories.
func Quorum(dataDir string) string { return path.Join(dataDir, "quorum") }

// OutdatedSuffix is appended to the name of the quorum directory when a node rejoins as a new member.
const OutdatedSuffix = ".outdated"

// IdentityFile names the node that a data directory belongs to, like Kafka's file of that name.
const IdentityFile = "meta.properties"

// dataFormat is the version of the data directory's file formats. Package olddir converts the directories that have none.
const dataFormat = "1"

// kafkaVersion is the version of the identity file, which Kafka parses as the number 1. The releases 1363a66 and afc7905 know
// no leat.format, but they accept only the text "1". So the leading zero keeps them from running on today's files.
const kafkaVersion = "01"

// Identity is the parsed content of meta.properties.
type Identity struct {
	Node      int32 // 0: the directory is new
	Cluster   string
	Directory string
}

// ReadIdentity returns the node that a data directory belongs to, the zero value for a new one.
func ReadIdentity(files vfs.FS, dir string) (Identity, error) {
	return readIdentity(files, dir, dataFormat)
}

// ErrFormat means that a data directory doesn't have the expected format.
var ErrFormat = errors.New("either Apache Kafka or another version of Leat wrote the directory")

// ReadUnversioned is like [ReadIdentity], for a directory whose identity file names no format.
func ReadUnversioned(files vfs.FS, dir string) (Identity, error) {
	return readIdentity(files, dir, "")
}

func readIdentity(files vfs.FS, dir, format string) (Identity, error) {
	content, err := vfs.ReadFile(files, path.Join(dir, IdentityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, nil
	}
	if err != nil {
		return Identity{}, fmt.Errorf("data directory %s: %w", dir, err)
	}
	owner, err := parseIdentity(string(content), format)
	if err != nil {
		return Identity{}, fmt.Errorf("data directory %s: %s: %w", dir, IdentityFile, err)
	}
	return owner, nil
}

// Write stores the identity in a data directory.
func (i Identity) Write(files vfs.FS, dir string) error {
	content := fmt.Sprintf("version=%s\nleat.format=%s\nnode.id=%d\ncluster.id=%s\ndirectory.id=%s\n",
		kafkaVersion, dataFormat, i.Node, i.Cluster, i.Directory)
	return vfs.ReplaceFile(files, dir, IdentityFile, []byte(content))
}

func parseIdentity(content, wantedFormat string) (Identity, error) {
	values := map[string]string{}
	for line := range strings.Lines(content) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[name] = value
	}
	if format := values["leat.format"]; format != wantedFormat {
		return Identity{}, fmt.Errorf("leat.format is %.20q, but this program reads only %q, so %w: start that program with it, or use an empty directory",
			format, dataFormat, ErrFormat)
	}
	id, err := strconv.ParseInt(values["node.id"], 10, 32)
	if err != nil {
		return Identity{}, fmt.Errorf("node.id %.20q is not a number", values["node.id"])
	}
	return Identity{Node: int32(id), Cluster: values["cluster.id"], Directory: values["directory.id"]}, nil
}
