package storage

import (
	"errors"
	"fmt"
	"io"
	"sort"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Verifier scans a whole log and checks its checksums, offset order and leader epochs. The goal is to find damage
// while other replicas still have a good copy. Ordinary reads can't do that, because they send batches without
// checking them. The Verifier's reads may be served from the page cache rather than the disk.
//
// A Verifier must be used from a single goroutine, but the log may be read, written, truncated and compacted
// concurrently.
type Verifier struct {
	log       *Log
	base      int64 // base of the current segment, or the lowest possible base of the next one
	following int64 // base of the segment after it, or -1
	position  int64 // position in the file
	next      int64 // next offset
	epochs    epochs
}

// Verifier returns a verifier that begins at the start of the log.
func (l *Log) Verifier() *Verifier { return &Verifier{log: l} }

// Step verifies roughly the next maxBytes, but at least one batch. It returns the number of bytes read, and whether
// it has reached the end of the log.
//
// If it finds damage, Step returns a DamageError, and the next call resumes after the damaged segment. It is up to
// the caller to report the damage or call [Log.Fence]. Any other error is an I/O error.
func (v *Verifier) Step(maxBytes int64) (read int64, done bool, err error) {
	l := v.log
	l.readMu.RLock()
	s, ok := v.segment()
	if !ok {
		l.readMu.RUnlock()
		return 0, true, nil
	}
	from := v.position
	f, err := s.file.acquire()
	size := s.size.Load() // load this first, so that the epochs cover all of these batches
	l.readMu.RUnlock()
	if err != nil {
		return 0, false, err
	}
	l.mu.Lock()
	v.learnEpochs()
	l.mu.Unlock()
	bad, err := v.scan(f, size, maxBytes)
	s.file.release()
	if err == nil && bad != nil {
		// This may be a false alarm, caused by a concurrent truncation or compaction. Rescan the segment with the locks held.
		err = v.scanAgain()
	}
	if err != nil {
		return 0, false, err
	}
	read = max(v.position-from, 0)
	switch {
	case v.position < s.size.Load():
		return read, false, nil
	case v.following < 0:
		return read, true, nil
	}
	v.begin(v.following)
	return read, false, nil
}

func (v *Verifier) begin(base int64) {
	v.base = base
	v.position = 0
	v.next = base
}

// segment returns the first segment that has not been checked completely. The caller holds readMu.
func (v *Verifier) segment() (s *segment, ok bool) {
	list := v.log.segments
	i := sort.Search(len(list), func(i int) bool { return list[i].base >= v.base })
	if i == len(list) {
		return nil, false
	}
	s = list[i]
	v.following = -1
	if s.base != v.base || v.position == 0 {
		v.begin(s.base)
	}
	if i+1 < len(list) {
		v.following = list[i+1].base
	}
	return s, true
}

// learnEpochs copies the epochs of the log. The caller holds mu.
func (v *Verifier) learnEpochs() {
	v.epochs.entries = append(v.epochs.entries[:0], v.log.epochs.entries...)
}

// scan checks a segment from the current position on.
func (v *Verifier) scan(f io.ReaderAt, size, maxBytes int64) (bad, err error) {
	gaps := v.log.MayHaveGaps()
	from := v.position
	v.position, bad, err = scan(f, from, size, forHeaders, func(b record.Batch, position int64) error {
		switch base := b.BaseOffset(); {
		case position > from && position-from >= maxBytes:
			return errDone
		case base < v.next || (base > v.next && !gaps):
			return fmt.Errorf("%w: base offset %d, expected %d", errOutOfPlace, base, v.next)
		}
		if err := v.epochs.check(b); err != nil {
			return err
		}
		v.next = b.NextOffset()
		return nil
	})
	endMatches := v.next == v.following || (gaps && v.next < v.following)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return err, nil
	case err != nil:
		return nil, fmt.Errorf("storage: verify: %w", err)
	case bad != nil || v.position < size:
		return bad, nil
	case v.following >= 0 && !endMatches:
		return fmt.Errorf("%w: the segment ends at offset %d, the next one begins at %d", errOutOfPlace, v.next, v.following), nil
	}
	return nil, nil
}

// scanAgain checks the segment from its start while nothing can change it. It returns a DamageError
// if the segment is damaged.
func (v *Verifier) scanAgain() error {
	v.log.mu.Lock()
	defer v.log.mu.Unlock()
	v.log.readMu.RLock()
	defer v.log.readMu.RUnlock()
	v.position = 0
	s, ok := v.segment()
	if !ok {
		return nil
	}
	f, err := s.file.acquire()
	if err != nil {
		return err
	}
	defer s.file.release()
	v.learnEpochs()
	size := s.size.Load()
	bad, err := v.scan(f, size, size)
	if err != nil || bad == nil {
		return err
	}
	damage := &DamageError{File: s.file.name(), Position: v.position, Offset: v.next, Err: bad}
	v.begin(s.base + 1)
	return damage
}

// Fence blocks all writes to the log because the caller has found damage. It returns the error that writes will fail
// with. [Log.ResetTo] empties the log and makes it writable again.
func (l *Log) Fence(damage *DamageError) error { return l.fence(damage) }
