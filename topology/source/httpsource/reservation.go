package httpsource

import (
	"bytes"
	"compress/gzip"
	"container/list"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// slowUpload is how long an upload may take before it has to give way to other requests, if the buffers are full.
const slowUpload = time.Second

var errBuffersFull = errors.New("too many bytes are waiting")

// buffers limits the memory of a server's open requests.
//
// A handler can only authenticate a request once its body has arrived, so strangers could fill the buffers with uploads that
// they never finish. Therefore, a request that finds no room cancels slow uploads, oldest first.
type buffers struct {
	maxBody int64
	mu      sync.Mutex
	// used is the sum of all reservations' bytes.
	used int64
	// uploads has the reservations whose bodies are still arriving, oldest first.
	uploads list.List
}

func (b *buffers) isFull() bool { return b.used/bufferedBodies > b.maxBody }

// cancelSlowUploads makes room, as far as it can. The caller holds b.mu.
func (b *buffers) cancelSlowUploads() {
	for b.isFull() && b.uploads.Len() > 0 {
		oldest := b.uploads.Front().Value.(*reservation)
		if time.Since(oldest.began) < slowUpload {
			return
		}
		b.uploads.Remove(b.uploads.Front())
		b.used -= oldest.bytes
		oldest.bytes = 0
		oldest.canceled = true
		oldest.interrupt()
	}
}

// reservation is one request's share of the buffers. It counts bytes as they arrive, so a client can't reserve
// memory just by announcing a large body. The buffers' mutex guards its fields.
type reservation struct {
	buffers *buffers
	bytes   int64
	// began is the start of the upload, and interrupt makes its read fail.
	began     time.Time
	interrupt func()
	canceled  bool
}

// upload reads a request's body, or fails with errBuffersFull.
func (r *reservation) upload(w http.ResponseWriter, body io.ReadCloser) ([]byte, error) {
	b := r.buffers
	b.mu.Lock()
	r.began = time.Now()
	r.interrupt = func() {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now()) // it only fails if the connection is closed already
	}
	place := b.uploads.PushBack(r)
	b.mu.Unlock()

	raw, err := r.readAll(http.MaxBytesReader(w, body, b.maxBody))

	b.mu.Lock()
	defer b.mu.Unlock()
	if r.canceled {
		return nil, errBuffersFull
	}
	b.uploads.Remove(place)
	return raw, err
}

func (r *reservation) readAll(body io.Reader) ([]byte, error) {
	return io.ReadAll(io.TeeReader(body, r))
}

// gunzip decompresses a body. It stops with a [http.MaxBytesError] as soon as the result exceeds the size limit.
func (r *reservation) gunzip(compressed []byte) ([]byte, error) {
	plain, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return r.readAll(http.MaxBytesReader(nil, plain, r.buffers.maxBody))
}

// Write counts bytes that the request has read.
func (r *reservation) Write(p []byte) (int, error) {
	b := r.buffers
	b.mu.Lock()
	defer b.mu.Unlock()
	r.bytes += int64(len(p))
	b.used += int64(len(p))
	b.cancelSlowUploads()
	if r.canceled || b.isFull() {
		return len(p), errBuffersFull
	}
	return len(p), nil
}

func (r *reservation) release() {
	r.buffers.mu.Lock()
	defer r.buffers.mu.Unlock()
	r.buffers.used -= r.bytes
}
