package storage

import (
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A log remembers a producer after its batches have been deleted, so that it still recognizes a retry and keeps a
// transaction open. A replica that copies the log can't derive that state from the remaining batches. So it begins
// with a snapshot from the leader. If a crash leaves a log without any valid snapshot, the log is copied again (see
// [Log.Unproven]).

// spareName is a second copy of the first segment's snapshot, preceded by that snapshot's name. Every other snapshot can
// be rebuilt from the log, but the first is the only record of the producers in the removed segments.
const spareName = "producers-checkpoint"

// ProducersBefore encodes the producer state as it was before offset. It replays the batches since the previous snapshot,
// so it may block appends while it reads the front of one segment.
func (l *Log) ProducersBefore(offset int64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if offset < l.segments[0].base {
		return nil, ErrOffsetOutOfRange
	}
	return l.producersBefore(offset)
}

// producersBefore can't derive its result from the current state, which also reflects later batches. If those were
// truncated, the replicas would disagree.
func (l *Log) producersBefore(offset int64) ([]byte, error) {
	current := l.producers
	if len(current.byID) == 0 {
		return encodeSnapshot(nil), nil
	}
	defer func() { l.producers = current }()
	l.producers = producers{}
	if err := l.restoreProducers(l.segments[l.segmentOf(offset)], offset); err != nil {
		return nil, err
	}
	hasExpired := func(p *producer) bool { return current.byID[p.id] == nil }
	return encodeSnapshot(slices.DeleteFunc(l.producers.sorted(), hasExpired)), nil
}

// LacksProducers reports whether the log is empty, and knows nothing about the records before its start.
func (l *Log) LacksProducers() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lacksProducers()
}

func (l *Log) lacksProducers() bool {
	end := l.end.Load()
	hasSnapshot := l.snapshotAt >= end && !l.producers.partial // the file may be damaged
	return end > 0 && end == l.segments[0].base && !hasSnapshot
}

// AdoptProducers durably installs the result of another replica's [Log.ProducersBefore]. The log must be empty.
func (l *Log) AdoptProducers(snapshot []byte) error {
	if _, err := decodeSnapshot(snapshot); err != nil {
		return fmt.Errorf("the leader's producers: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.canAppend(); err != nil {
		return err
	}
	end := l.end.Load()
	if err := l.storeFirstSnapshot(end, snapshot); err != nil {
		return err
	}
	if err := l.restoreProducers(l.active(), end); err != nil {
		return l.failed("load the producers of", err)
	}
	l.unstable.Store(true)
	return nil
}

// prepareFirstSnapshot must be called before the segments below base are removed. The caller holds mu.
func (l *Log) prepareFirstSnapshot(base int64) error {
	snapshot, err := l.producersBefore(base)
	if err != nil {
		return err
	}
	return l.storeFirstSnapshot(base, snapshot)
}

// storeFirstSnapshot durably stores the producer state at the base of the first segment. The caller holds mu.
func (l *Log) storeFirstSnapshot(base int64, snapshot []byte) error {
	name := segmentName(base, snapshotSuffix)
	spare := append([]byte(name), snapshot...)
	if err := errors.Join(vfs.ReplaceFile(&l.fs, l.dir, spareName, spare), vfs.ReplaceFile(&l.fs, l.dir, name, snapshot)); err != nil {
		return l.failed("store the producers of", err)
	}
	l.snapshotAt = max(l.snapshotAt, base)
	l.producers.partial = false
	return nil
}
