package client

import (
	"bytes"
	"testing"
)

func TestBufferFitsItsSize(t *testing.T) {
	recycleBuffer(make([]byte, 129)) // too small for its class, so it must not come back
	for _, size := range []int{1, 128, 256, 257, 512<<10 + 1} {
		for range 2 { // the second buffer is usually the recycled one
			b := takeBuffer(size)
			if len(b) > 0 || cap(b) < size || cap(b) > 2*size {
				t.Fatalf("the buffer for %d bytes has length %d and capacity %d", size, len(b), cap(b))
			}
			recycleBuffer(append(b, 1))
		}
	}
}

func TestShrunkBufferKeepsItsContents(t *testing.T) {
	contents := bytes.Repeat([]byte("batch"), 100)
	b := shrinkBuffer(append(takeBuffer(512<<10), contents...))
	if !bytes.Equal(b, contents) || cap(b) > 2*len(contents) {
		t.Errorf("the buffer has capacity %d and contains %q", cap(b), b)
	}
}
