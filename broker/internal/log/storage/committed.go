package storage

import (
	"errors"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// committedName is the checkpoint file that holds the high watermarks of a directory's replicated logs. Each entry
// extends Kafka's format with the topic ID and a checksum:
//
//	<topic> <partition> <offset> <topic ID> crc=<CRC-32C of the rest, in hex>
const committedName = "replication-offset-checkpoint"

// Committed is a saved high watermark: the log's records below Offset were committed, and durable on this disk.
type Committed struct {
	LogID
	Offset int64
}

// WriteCommitted durably replaces the high watermark checkpoint.
func (d *Directory) WriteCommitted(list []Committed) error {
	if err := d.Damaged(); err != nil {
		return err
	}
	data := checkpointHeader(len(list))
	for _, c := range list {
		data = appendChecked(data, "%s %d %d %x", c.Topic, c.Partition, c.Offset, c.TopicID)
	}
	return vfs.ReplaceFile(d.env.FS, d.root, committedName, data)
}

// ReadCommitted reads the high watermark checkpoint. If the file is damaged, it logs a warning and returns the
// entries that precede the damage.
func (d *Directory) ReadCommitted() (list []Committed) {
	data, err := vfs.ReadSmallFile(d.env.FS, path.Join(d.root, committedName), checkpointLimit)
	if err == nil {
		err = parseCheckpoint(data, func(fields [][]byte) error {
			var c Committed
			var id []byte
			if err := scanChecked(fields, "%s %d %d %x", &c.Topic, &c.Partition, &c.Offset, &id); err != nil {
				return err
			}
			copy(c.TopicID[:], id)
			list = append(list, c)
			return nil
		})
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.env.Logger.Warn().Err(err).Str("file", committedName).Msg("cannot read all of the saved high watermarks. They will be fetched from the leaders again")
	}
	return list
}
