package replica

import (
	"errors"
	"runtime"
	"sync"
	"weak"

	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	// smallBatch is the largest decompressed size that all cores may process at once. Larger batches share a few buffers,
	// so decompression bombs can neither exhaust memory nor delay ordinary batches.
	smallBatch = 2 << 20
	// mediumBatch is the initial size of a large buffer. Few brokers ever need to grow it.
	mediumBatch = 16 << 20
	// largeBatch is the decompressed size that every topic accepts.
	largeBatch = 64 << 20
)

// unpackLimit returns the maximum decompressed batch size, given a topic's max.message.bytes. It never exceeds the
// size that readers are willing to decompress.
func unpackLimit(maxBatch int) int { return min(max(maxBatch, largeBatch), record.MaxRecordsBytes) }

var smallBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, smallBatch+record.UnpackSlack)) }}

// unpacker bounds the memory used to decompress batches. Each channel holds one element per free buffer.
type unpacker struct {
	small chan struct{}
	large chan weak.Pointer[[]byte] // not a sync.Pool, which would keep one large buffer per core
}

func newUnpacker() unpacker {
	cores := runtime.GOMAXPROCS(0)
	u := unpacker{make(chan struct{}, cores+1), make(chan weak.Pointer[[]byte], 1+cores/16)}
	for range cap(u.small) {
		u.small <- struct{}{}
	}
	for range cap(u.large) {
		u.large <- weak.Pointer[[]byte]{}
	}
	return u
}

// with lends a buffer to the use callback. It starts with a small buffer, and retries with larger ones, up to limit
// bytes, while use returns record.ErrTooLarge. line is the client's fairness lock (see takeFairly), or nil.
func (u unpacker) with(limit int, line *sync.Mutex, use func(buffer []byte, limit int) error) error {
	if err := u.withSmall(min(limit, smallBatch), line, use); limit <= smallBatch || !errors.Is(err, record.ErrTooLarge) {
		return err
	}
	buffer := takeFairly(u.large, line).Value()
	defer func() { u.large <- weak.Make(buffer) }()
	for size := min(limit, mediumBatch); ; size = limit {
		if buffer == nil || cap(*buffer) < size+record.UnpackSlack {
			buffer = new(make([]byte, 0, size+record.UnpackSlack))
		}
		size = min(limit, cap(*buffer)-record.UnpackSlack)
		if err := use(*buffer, size); size == limit || !errors.Is(err, record.ErrTooLarge) {
			return err
		}
	}
}

func (u unpacker) withSmall(limit int, line *sync.Mutex, use func(buffer []byte, limit int) error) error {
	takeFairly(u.small, line)
	defer func() { u.small <- struct{}{} }()
	buffer := smallBuffers.Get().(*[]byte)
	defer smallBuffers.Put(buffer)
	return use(*buffer, limit)
}

// takeFairly takes a buffer. If none is free, only the first request of each client waits at the channel, so the clients
// are served round-robin. A client with a thousand connections then delays another one by one batch, not by a thousand.
func takeFairly[T any](free chan T, line *sync.Mutex) T {
	select {
	case buffer := <-free:
		return buffer
	default:
	}
	if line != nil {
		line.Lock()
		defer line.Unlock()
	}
	return <-free
}
