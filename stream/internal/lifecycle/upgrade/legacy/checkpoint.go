package legacy

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// DecodeCheckpoint is like [checkpoint.Decode], but accepts the checkpoints of all releases. offset is the committed offset.
func DecodeCheckpoint(offset int64, metadata string) (checkpoint.Checkpoint, error) {
	if !IsNote(metadata) {
		return checkpoint.Decode(metadata)
	}
	note, err := ParseNote(metadata)
	if err != nil {
		return checkpoint.Initial(), err
	}
	return note.Checkpoint(offset)
}

// DecodeSink is like [checkpoint.DecodeSink], but accepts the checkpoints of all releases.
func DecodeSink(metadata string) (checkpoint.Sink, error) {
	if !isSinkJSON(metadata) {
		return checkpoint.DecodeSink(metadata)
	}
	var old struct {
		Topic, Branch string
		Limit, Begin  int64
		Others        int
		Last          checkpoint.Witness
		Former        checkpoint.SinkPosition
	}
	if err := json.Unmarshal([]byte(metadata), &old); err != nil {
		return checkpoint.Sink{}, fmt.Errorf("%w: %w", checkpoint.ErrDamaged, err)
	}
	return checkpoint.Sink{
		Topic: old.Topic, Limit: old.Limit, Last: old.Last, Branch: old.Branch, Begin: old.Begin, Others: old.Others, Former: old.Former,
	}, nil
}

// Reencode returns an offset's metadata in today's format, whether it belongs to a task, a sink or another program.
func Reencode(offset int64, metadata string) (string, error) {
	switch {
	case IsNote(metadata):
		c, err := DecodeCheckpoint(offset, metadata)
		if err != nil {
			return "", err
		}
		return c.Encode()
	case isSinkJSON(metadata):
		s, err := DecodeSink(metadata)
		if err != nil {
			return "", err
		}
		return s.Encode()
	}
	return metadata, nil
}

func isSinkJSON(metadata string) bool { return strings.HasPrefix(metadata, `{"topic":`) }
