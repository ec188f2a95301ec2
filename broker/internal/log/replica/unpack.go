package replica

import (
	"errors"
	"runtime"
	"sync"
	"weak"

	"github.com/leatlog/leat/internal/kafka/record"
)

// smallBatch is the decompressed size up to which all cores can work on batches. Fewer work on larger
// ones, so decompression bombs can neither fill the memory nor delay ordinary batches.
const smallBatch = 2 << 20

// unpackLimit returns the largest decompressed size of a batch for a value of max.message.bytes.
func unpackLimit(maxBatch int) int {
	return max(maxBatch, 16*min(max(maxBatch, 1<<20), record.DefaultLimit/16))
}

var smallBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, smallBatch+record.UnpackSlack)) }}

// unpacker bounds the memory for decompressed batches.
type unpacker struct {
	small chan struct{}
	large chan weak.Pointer[[]byte] // a sync.Pool would keep one buffer for each core
}

func newUnpacker() unpacker {
	cores := runtime.GOMAXPROCS(0)
	u := unpacker{make(chan struct{}, cores+1), make(chan weak.Pointer[[]byte], 1+cores/16)}
	for range cap(u.large) {
		u.large <- weak.Pointer[[]byte]{}
	}
	return u
}

var errNoTurn = errors.New("the client got no turn")

// inTurn is like with, but calls awaitTurn before it allows more than free bytes. Ordinary batches never wait for a turn.
func (u unpacker) inTurn(free, limit int, awaitTurn func() bool, use func(buffer []byte, limit int) error) error {
	if awaitTurn == nil {
		return u.with(limit, use)
	}
	switch err := u.withSmall(min(free, smallBatch), use); {
	case !errors.Is(err, record.ErrTooLarge):
		return err
	case !awaitTurn():
		return errNoTurn
	case free < smallBatch:
		return u.with(limit, use)
	}
	return u.withLarge(limit, use)
}

// with calls use with a small buffer, and after record.ErrTooLarge again with one for limit bytes.
func (u unpacker) with(limit int, use func(buffer []byte, limit int) error) error {
	if err := u.withSmall(min(limit, smallBatch), use); limit <= smallBatch || !errors.Is(err, record.ErrTooLarge) {
		return err
	}
	return u.withLarge(limit, use)
}

func (u unpacker) withLarge(limit int, use func(buffer []byte, limit int) error) error {
	buffer := (<-u.large).Value()
	if buffer == nil || cap(*buffer) < limit+record.UnpackSlack {
		buffer = new(make([]byte, 0, limit+record.UnpackSlack))
	}
	defer func() { u.large <- weak.Make(buffer) }()
	return use(*buffer, limit)
}

func (u unpacker) withSmall(limit int, use func(buffer []byte, limit int) error) error {
	u.small <- struct{}{}
	defer func() { <-u.small }()
	buffer := smallBuffers.Get().(*[]byte)
	defer smallBuffers.Put(buffer)
	return use(*buffer, limit)
}
