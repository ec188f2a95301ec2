package httpsource

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
)

var errBuffersFull = errors.New("too many bytes are waiting")

// reservation is one request's share of the server's buffers. It counts bytes as they arrive, so a client can't reserve
// memory just by announcing a large body.
type reservation struct {
	// total counts the bytes of all the server's open requests.
	total          *atomic.Int64
	maxBody, bytes int64
}

// readAll reads a body, or fails with errBuffersFull.
func (r *reservation) readAll(body io.Reader) ([]byte, error) {
	return io.ReadAll(io.TeeReader(body, r))
}

// gunzip decompresses a body. It stops with a [http.MaxBytesError] as soon as the result exceeds the size limit.
func (r *reservation) gunzip(compressed []byte) ([]byte, error) {
	plain, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return r.readAll(http.MaxBytesReader(nil, plain, r.maxBody))
}

// Write counts bytes that the request has read.
func (r *reservation) Write(p []byte) (int, error) {
	r.bytes += int64(len(p))
	if r.total.Add(int64(len(p)))/bufferedBodies > r.maxBody {
		return len(p), errBuffersFull
	}
	return len(p), nil
}

func (r *reservation) release() { r.total.Add(-r.bytes) }
