package storage

import (
	"errors"
	"fmt"
	"path"

	"github.com/leatlog/leat/internal/security/printable"
)

// Check for these errors with errors.Is.
var (
	// ErrOffsetOutOfRange means that an offset is below the start or above the end of the log.
	ErrOffsetOutOfRange = errors.New("storage: offset out of range")
	// ErrUnreadableBatch means that a batch has a valid checksum, but its records can't be decoded. A producer wrote it
	// while batch.validation.enable was false.
	ErrUnreadableBatch = errors.New("storage: the records of a batch cannot be read")
	// ErrRecordTooLarge means that a batch exceeds max.message.bytes.
	ErrRecordTooLarge = errors.New("storage: batch exceeds max.message.bytes")
	// ErrInvalidTimestamp means that a timestamp violates message.timestamp.before.max.ms or
	// message.timestamp.after.max.ms.
	ErrInvalidTimestamp = errors.New("storage: timestamp out of the allowed range")
	// ErrInvalidBatch means that a batch is empty, skips offsets, doesn't continue from the end of the log, or contains
	// an invalid control record.
	ErrInvalidBatch = errors.New("storage: batch may not be appended")
	// ErrOutOfOrderSequence means that a batch's sequence number doesn't follow the producer's previous one.
	ErrOutOfOrderSequence = errors.New("storage: out of order sequence number")
	// ErrInvalidProducerEpoch means that the log has already seen a newer epoch from this producer.
	ErrInvalidProducerEpoch = errors.New("storage: producer epoch is stale")
	// ErrInvalidTxnState means that a producer with an open transaction sent a non-transactional batch.
	ErrInvalidTxnState = errors.New("storage: transactional batch expected")
	// ErrCoordinatorFenced means that a transaction marker came from a coordinator that has been replaced.
	ErrCoordinatorFenced = errors.New("storage: transaction coordinator is fenced")
	// ErrFenced means that the log or its directory no longer accepts writes, because data is damaged or the disk has
	// failed. The returned error also wraps the cause.
	ErrFenced = errors.New("storage: fenced")
	// ErrDamaged means that data is corrupt or missing even though it had been synced.
	ErrDamaged = errors.New("storage: damaged")
	// ErrClosed means that the log or its directory is closed.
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
		e.File, e.Position, e.Offset, e.Err, printable.Arg(dir))
}

func (e *DamageError) Unwrap() []error { return []error{ErrDamaged, e.Err} }

// fencedError is returned by writes to a fenced log.
type fencedError struct {
	dir   string
	cause error
}

func (e *fencedError) Error() string {
	return fmt.Sprintf("storage: fenced: %s accepts no writes until the broker restarts on a working disk: %v", e.dir, e.cause)
}

func (e *fencedError) Unwrap() []error { return []error{ErrFenced, e.cause} }
