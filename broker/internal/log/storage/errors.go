package storage

import (
	"errors"
	"fmt"
	"path"
)

// Check for these errors with errors.Is.
var (
	// ErrOffsetOutOfRange says that an offset is below the start or above the end of the log.
	ErrOffsetOutOfRange = errors.New("storage: offset out of range")
	// ErrUnreadableBatch says that the records of a batch cannot be decoded, although its checksum is valid. A producer
	// has written them while batch.validation.enable was false.
	ErrUnreadableBatch = errors.New("storage: the records of a batch cannot be read")
	// ErrRecordTooLarge says that a batch exceeds max.message.bytes.
	ErrRecordTooLarge = errors.New("storage: batch exceeds max.message.bytes")
	// ErrInvalidTimestamp says that a timestamp is outside of message.timestamp.before.max.ms or
	// message.timestamp.after.max.ms.
	ErrInvalidTimestamp = errors.New("storage: timestamp out of the allowed range")
	// ErrInvalidBatch says that a batch cannot be appended: it has no records, missing offsets,
	// offsets that do not follow those of the log, or an invalid control record.
	ErrInvalidBatch = errors.New("storage: batch may not be appended")
	// ErrOutOfOrderSequence says that a sequence number does not follow the last one of its
	// producer.
	ErrOutOfOrderSequence = errors.New("storage: out of order sequence number")
	// ErrInvalidProducerEpoch says that the producer has a newer epoch.
	ErrInvalidProducerEpoch = errors.New("storage: producer epoch is stale")
	// ErrInvalidTxnState says that a producer with an open transaction sent a batch outside of it.
	ErrInvalidTxnState = errors.New("storage: transactional batch expected")
	// ErrCoordinatorFenced says that a transaction marker comes from a replaced coordinator.
	ErrCoordinatorFenced = errors.New("storage: transaction coordinator is fenced")
	// ErrFenced says that the log or its directory accepts no writes, because data is damaged or
	// the disk failed. It wraps the cause.
	ErrFenced = errors.New("storage: fenced")
	// ErrDamaged says that durable data has changed or is missing.
	ErrDamaged = errors.New("storage: damaged")
	// ErrClosed says that the log or the directory is closed.
	ErrClosed = errors.New("storage: closed")
)

// DamageError describes damaged data. It wraps [ErrDamaged].
type DamageError struct {
	File     string // path
	Position int64  // in the file, in bytes
	Offset   int64  // first offset that cannot be read
	Err      error  // what is wrong there
}

// Error returns what is damaged and how to repair it.
func (e *DamageError) Error() string {
	dir := e.File
	if _, _, ok := parseLogDir(path.Base(dir)); !ok {
		dir = path.Dir(dir)
	}
	return fmt.Sprintf("storage: damaged: %s at byte %d, offset %d: %v: if no other replica has the partition, stop the broker and run `leat log repair %s`",
		e.File, e.Position, e.Offset, e.Err, dir)
}

func (e *DamageError) Unwrap() []error { return []error{ErrDamaged, e.Err} }

// fencedError is the error of writes to a fenced log.
type fencedError struct {
	dir   string
	cause error
}

func (e *fencedError) Error() string {
	return fmt.Sprintf("storage: fenced: %s accepts no writes until the broker restarts on a working disk: %v", e.dir, e.cause)
}

func (e *fencedError) Unwrap() []error { return []error{ErrFenced, e.cause} }
