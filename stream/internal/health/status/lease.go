package status

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

const (
	// clientMemory limits the memory held by all of a client's leases together. leaseMemory limits a single lease.
	clientMemory, leaseMemory = 256 << 20, 64 << 20
	// byteCost and commaCost estimate the memory for reading and decoding JSON. Each comma can add a struct to a slice.
	byteCost, commaCost = 5, 256
)

var errMemory = errors.New("the responses of apps need too much memory: try again later")

// Lease counts the memory of responses for as long as their results are in use. It is safe for concurrent use.
type Lease struct {
	client *Client
	mu     sync.Mutex
	held   int64
}

// Lease returns an empty lease. The caller must call [Lease.Release].
func (c *Client) Lease() *Lease { return &Lease{client: c} }

// Release returns the memory of all results so far to the client. The lease can be used again.
func (l *Lease) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.client.memory.Release(l.held)
	l.held = 0
}

// acquire reports whether there was room for n bytes. It does not wait, because leases could wait for each other.
func (l *Lease) acquire(n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held+n > leaseMemory || !l.client.memory.TryAcquire(n) {
		return false
	}
	l.held += n
	return true
}

// leasedBody charges a lease for the JSON that it reads.
type leasedBody struct {
	lease  *Lease
	body   io.Reader
	commas int
}

// Read implements io.Reader.
func (b *leasedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	commas := bytes.Count(p[:n], []byte(","))
	b.commas += commas
	if b.commas > maxCommas {
		return 0, errors.New("it has too many elements")
	}
	if !b.lease.acquire(int64(n*byteCost + commas*commaCost)) {
		return 0, errMemory
	}
	return n, err
}
