package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// committedName is a checkpoint with the high watermarks of the replicated logs of a directory. Kafka's entries end
// after the offset. These continue with the id of the topic and a checksum:
//
//	<topic> <partition> <offset> <topic id> crc=<CRC-32C of the rest, in hex>
const committedName = "replication-offset-checkpoint"

// Committed says that the records of a log below Offset were committed, and were durable in that log.
type Committed struct {
	LogID
	Offset int64
}

// WriteCommitted replaces the checkpoint of high watermarks, durably.
func (d *Directory) WriteCommitted(list []Committed) error {
	if err := d.Damaged(); err != nil {
		return err
	}
	data := appendCheckpointHeader(nil, len(list))
	for _, c := range list {
		entry := fmt.Sprintf("%s %d %d %x", c.Topic, c.Partition, c.Offset, c.TopicID)
		data = fmt.Appendf(data, "%s %s\n", entry, sumOf(entry))
	}
	return vfs.ReplaceFile(d.env.FS, d.root, committedName, data)
}

// ReadCommitted returns what WriteCommitted has stored. If the file is damaged, it logs that and returns the entries
// before the damage.
func (d *Directory) ReadCommitted() (list []Committed) {
	data, err := vfs.ReadSmallFile(d.env.FS, path.Join(d.root, committedName), checkpointLimit)
	if err == nil {
		err = parseCheckpoint(data, func(fields [][]byte) error {
			entry, err := checkedEntry(fields, 4)
			if err != nil {
				return err
			}
			var c Committed
			var id []byte
			if _, err := fmt.Sscanf(entry, "%s %d %d %x", &c.Topic, &c.Partition, &c.Offset, &id); err != nil {
				return fmt.Errorf("%w: %w", errCheckpoint, err)
			}
			copy(c.TopicID[:], id)
			list = append(list, c)
			return nil
		})
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.env.Logger.Warn().Err(err).Str("file", committedName).Msg("cannot read all high watermarks of the last run. They are learned from the leaders again")
	}
	return list
}
