package replica

import (
	"errors"
	"runtime"
	"sync"
	"weak"

	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	// smallBatch is the decompressed size up to which all cores can work on batches. Fewer work on larger
	// ones, so decompression bombs can neither fill the memory nor delay ordinary batches.
	smallBatch = 2 << 20
	// mediumBatch is the size of the first large buffer. Few brokers ever need the largest one.
	mediumBatch = 16 << 20
	// largeBatch is the decompressed size that every topic accepts.
	largeBatch = 64 << 20
)

// unpackLimit returns the largest decompressed size of a batch for a value of max.message.bytes. It never exceeds
// what every reader decompresses.
func unpackLimit(maxBatch int) int { return min(max(maxBatch, largeBatch), record.MaxRecordsBytes) }

var smallBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, smallBatch+record.UnpackSlack)) }}

// unpacker bounds the memory for decompressed batches. Each channel has an element for each buffer that is free.
type unpacker struct {
	small chan struct{}
	large chan weak.Pointer[[]byte] // a sync.Pool would keep one buffer for each core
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

// with calls use with a small buffer, and after record.ErrTooLarge again with larger ones, up to limit bytes. line is
// that of the client, or nil.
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
