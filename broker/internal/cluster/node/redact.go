package node

import (
	"bytes"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// redactBytes limits how much of the metadata log a client can read at once, because redact copies the data into
// memory.
const redactBytes = 1 << 20

// redact strips user credentials, which clients must never see, from a slice of the metadata log. On error, it
// releases the slice.
func redact(slice storage.Slice) (storage.Slice, error) {
	data, err := slice.AppendTo(nil)
	if err != nil {
		slice.Failed()
	}
	changed := false
	for rest := data; err == nil && len(rest) > 0; {
		var batch record.Batch
		if batch, rest, err = record.Parse(rest); err == nil {
			err = batch.ValidateChecksum() // redacting recomputes the CRC, which would hide existing damage
		}
		if err == nil && metadata.Redact(batch.Records()) {
			batch.SetCRC()
			changed = true
		}
	}
	if err == nil && !changed {
		return slice, nil
	}
	slice.Release()
	if err != nil {
		return storage.Slice{}, err
	}
	return storage.Slice{File: redacted{data: bytes.NewReader(data)}, Size: len(data), End: slice.End}, nil
}

// redacted is an in-memory file that implements only the methods needed to read a storage.Slice.
type redacted struct {
	vfs.File
	data *bytes.Reader
}

func (r redacted) ReadAt(p []byte, at int64) (int, error) { return r.data.ReadAt(p, at) }
func (r redacted) Fd() (uintptr, bool)                    { return 0, false }
