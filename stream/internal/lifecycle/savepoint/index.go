package savepoint

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

const (
	// format rises with manifest.Format, so that an earlier release won't restore a manifest that it would misread.
	format     = 2
	indexFile  = "savepoint.json"
	partSuffix = ".records"
)

// index describes a savepoint.
type index struct {
	Format  int       `json:"format"`
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	Cluster string    `json:"cluster"`
	// Retired is set if the save has barred the apps from running on the source cluster.
	Retired bool `json:"retired"`
	// Apps lists the saved apps, starting with the one that the user named.
	Apps   []*app   `json:"apps"`
	Topics []*topic `json:"topics"`
}

// app holds an app's saved manifest, offsets and other metadata.
type app struct {
	ID string `json:"id"`
	// PlanID is the plan topic's ID. Manifest is nil if the app hasn't run since it was reset.
	PlanID   []byte             `json:"plan_id,omitempty"`
	Manifest *manifest.Manifest `json:"manifest"`
	Offsets  []offset           `json:"offsets"`
	// Lasting is what the reset has kept of the manifest, if Manifest is nil.
	Lasting *manifest.Manifest `json:"lasting,omitempty"`
	// Notes are the other records of the plan topic.
	Notes map[string]string `json:"notes,omitempty"`
}

func idsOf(apps []*app) (ids []string) {
	for _, a := range apps {
		ids = append(ids, a.ID)
	}
	return ids
}

// offset is a committed offset.
type offset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata"`

	// decode sets these from Metadata. An offset has either a task's checkpoint or a sink's.
	saved checkpoint.Checkpoint
	sink  checkpoint.Sink
}

func (o *offset) decode() error {
	var taskErr, sinkErr error
	o.saved, taskErr = legacy.DecodeCheckpoint(o.Offset, o.Metadata)
	o.sink, sinkErr = legacy.DecodeSink(o.Metadata)
	return errors.Join(taskErr, sinkErr)
}

// setCheckpoint replaces a task's checkpoint.
func (o *offset) setCheckpoint(c checkpoint.Checkpoint) (err error) {
	o.saved = c
	o.Metadata, err = c.Encode()
	return err
}

func (o offset) commit() checkpoint.Commit {
	return checkpoint.Commit{Offset: o.Offset, LeaderEpoch: -1, Checkpoint: o.saved}
}

func (o offset) isSameAs(other offset) bool {
	return o.partition() == other.partition() && o.Offset == other.Offset && o.Metadata == other.Metadata
}

func (o offset) partition() client.Partition {
	return client.Partition{Topic: o.Topic, Partition: o.Partition}
}

// plan returns the manifest, or an empty one.
func (a *app) plan() *manifest.Manifest {
	if a.Manifest == nil {
		return &manifest.Manifest{App: a.ID}
	}
	return a.Manifest
}

// kind is a topic's role in the saved apps. If a topic has several roles, the first one in this list applies.
type kind string

const (
	changelog kind = "changelog"
	queue     kind = "repartition" // or a redrive topic
	sink      kind = "sink"
	permanent kind = "permanent"
	vault     kind = "vault"
	input     kind = "input"
	letters   kind = "dead letters"
	other     kind = "other"
)

var kinds = []kind{changelog, queue, sink, permanent, vault, input, letters, other}

// isOwn reports whether topics of this kind belong to one app, so that a restore may replace them.
func (k kind) isOwn() bool { return k == changelog || k == queue || k == sink }

type topic struct {
	Name string `json:"name"`
	ID   []byte `json:"id"`
	Kind kind   `json:"kind"`
	// App is the first app that uses the topic, or "".
	App      string            `json:"app,omitempty"`
	Settings map[string]string `json:"settings"`
	Parts    []*part           `json:"partitions"`

	// tombstones is only set during a save.
	tombstones record.TombstoneRetention
}

// part is a partition of a topic.
type part struct {
	// Start is the partition's first offset at the time of the save. The savepoint holds the records in [From, End).
	// Unread is the first offset that some app hasn't processed.
	Start  int64 `json:"start"`
	From   int64 `json:"from"`
	Unread int64 `json:"unread"`
	End    int64 `json:"end"`
	// Before holds fingerprints of the last processed records, which let a restore find the app's position in a mirror.
	// Since is the first such record's timestamp.
	Before []byte `json:"before,omitempty"`
	Since  int64  `json:"since,omitempty"`
	// Records is the number of saved records. Bytes and Sum are the length and SHA-256 of their File.
	Records int64  `json:"records"`
	File    string `json:"file,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	Sum     []byte `json:"sha256,omitempty"`
	// at is the position of the records in File. It is 0 unless the index has format 1.
	at int64
}

func (t *topic) partition(i int) client.Partition {
	return client.Partition{Topic: t.Name, Partition: int32(i)}
}

func (t *topic) id() (id [16]byte) {
	copy(id[:], t.ID)
	return id
}

func (t *topic) isCompacted() bool { return strings.Contains(t.Settings["cleanup.policy"], "compact") }

// size returns the number of records and their bytes in the files.
func (t *topic) size() (records, bytes int64) {
	for _, p := range t.Parts {
		records, bytes = records+p.Records, bytes+p.Bytes
	}
	return records, bytes
}

// topic returns the topic with a name, or nil.
func (x *index) topic(name string) *topic {
	for _, t := range x.Topics {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// envelope is the content of indexFile.
type envelope struct {
	Sum   string          `json:"sha256"`
	Index json.RawMessage `json:"savepoint"`
}

// write writes the index file, which marks the savepoint as complete.
func (x *index) write(dir string) error {
	encoded, err := json.MarshalIndent(x, "", " ")
	if err != nil {
		return err
	}
	name := filepath.Join(dir, indexFile)
	file, err := createFile(name + ".new")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "{\"sha256\": \"%x\", \"savepoint\": %s}\n", sha256.Sum256(encoded), encoded)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	_ = durable.SyncDir(dir) // some file systems cannot sync a directory
	if err := os.Rename(file.Name(), name); err != nil {
		return err
	}
	_ = durable.SyncDir(dir)
	return nil
}

// createFile creates a file that only its owner can read, because a savepoint may contain encryption keys and
// personal data.
func createFile(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

// readIndex reads the index of a savepoint.
func readIndex(dir string) (*index, error) {
	content, err := os.ReadFile(filepath.Join(dir, indexFile))
	if err != nil {
		return nil, fmt.Errorf("there is no complete savepoint: check the directory, or run the save again if it was interrupted: %w", err)
	}
	var e envelope
	if json.Unmarshal(content, &e) != nil || e.Sum != fmt.Sprintf("%x", sha256.Sum256(e.Index)) {
		return nil, errDamaged(indexFile)
	}
	x, err := decodeIndex(e.Index)
	if err != nil {
		return nil, err
	}
	if x.Format != format || len(x.Apps) == 0 {
		return nil, fmt.Errorf("the savepoint has format %d, but this program knows format %d: use the version of Leat that wrote it", x.Format, format)
	}
	if !x.isWellFormed() {
		return nil, fmt.Errorf("file %s has been edited: use another savepoint", indexFile)
	}
	for _, a := range x.Apps {
		for i := range a.Offsets {
			if err := a.Offsets[i].decode(); err != nil {
				return nil, fmt.Errorf("app %q can't continue from this savepoint, because %w: use the version of Leat that wrote it", a.ID, err)
			}
		}
	}
	return x, nil
}

func errDamaged(file string) error {
	return fmt.Errorf("file %s does not match its checksum: copy the savepoint again, or use another one", file)
}
