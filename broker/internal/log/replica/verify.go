package replica

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/broker/internal/log/storage"
)

// VerifyConfig configures the background scan for damaged logs.
type VerifyConfig struct {
	// Interval is the time between two passes over all logs. The first one begins a minute after
	// the start, or after Interval if that is shorter. Default 7 days. Negative: never.
	Interval time.Duration
	// BytesPerSecond limits the reads. Default 16 MiB.
	BytesPerSecond int64
}

const (
	DefaultVerifyInterval       = 7 * 24 * time.Hour
	DefaultVerifyBytesPerSecond = 16 << 20
)

func (c *VerifyConfig) fill() {
	c.Interval = cmp.Or(c.Interval, DefaultVerifyInterval)
	if c.BytesPerSecond <= 0 {
		c.BytesPerSecond = DefaultVerifyBytesPerSecond
	}
}

// firstVerification is the delay of the first pass. It keeps the disk free while a node starts.
const firstVerification = time.Minute

// These limit one step of a verification pass. The number of logs is limited too, because empty logs use up no bytes.
const (
	verifyStepBytes = 1 << 20
	verifyStepLogs  = 100
	verifyPause     = 10 * time.Millisecond
)

// Verification holds the background verifier's counters since the node started.
type Verification struct {
	Passes, Bytes int64
	// Damage counts damaged batches. The same batch is counted again on each pass.
	Damage int64
}

// verifier is a pass over all logs. Only the counters are safe for concurrent use.
type verifier struct {
	pending []*Replica // the first one is being read
	log     *storage.Verifier
	pass    bool // a pass is running

	passes, bytes, damage atomic.Int64
}

func (m *Manager) Verification() Verification {
	v := &m.verifier
	return Verification{Passes: v.passes.Load(), Bytes: v.bytes.Load(), Damage: v.damage.Load()}
}

// verify checks a part of the logs. It returns the time until the next step.
func (m *Manager) verify() time.Duration {
	v := &m.verifier
	if !v.pass {
		m.beginPass()
	}
	read := int64(0)
	for range verifyStepLogs {
		if read >= verifyStepBytes {
			break
		}
		if v.log == nil && !v.next() {
			v.pass = false
			v.passes.Add(1)
			m.logger.Debug().Int64("bytes", v.bytes.Load()).Int64("damaged", v.damage.Load()).Msg("verified all logs")
			return m.cfg.Verify.Interval
		}
		n, done, err := v.log.Step(verifyStepBytes - read)
		read += n
		v.bytes.Add(n)
		if err != nil {
			done = m.verifyFailed(v.pending[0], err)
		}
		if done {
			v.log = nil
			v.pending = v.pending[1:]
		}
	}
	return max(time.Duration(float64(read)/float64(m.cfg.Verify.BytesPerSecond)*float64(time.Second)), verifyPause)
}

// beginPass starts a pass at a random log. That way, a node that restarts often still verifies all logs eventually,
// and a partition's replicas are rarely scanned at the same time.
func (m *Manager) beginPass() {
	v := &m.verifier
	v.pass = true
	v.pending = nil
	m.Each(func(r *Replica) { v.pending = append(v.pending, r) })
	if n := int64(len(v.pending)); n > 0 {
		at := (m.clock.Now().UnixNano()%n + n) % n
		v.pending = append(slices.Clone(v.pending[at:]), v.pending[:at]...)
	}
}

// next advances to the next readable log. It returns false if there is none.
func (v *verifier) next() bool {
	for ; len(v.pending) > 0; v.pending = v.pending[1:] {
		if r := v.pending[0]; r.log != nil && r.Failure() == nil {
			v.log = r.log.Verifier()
			return true
		}
	}
	return false
}

// verifyFailed handles a verification error, and reports whether to skip the rest of the log. A damaged replica is
// fenced and recopied if another replica is in sync. Otherwise it stays in service, since its other records are
// intact and only an operator can repair it.
func (m *Manager) verifyFailed(r *Replica, err error) (leave bool) {
	if now, _ := m.Replica(r.topic, r.partition); now != r || r.Failure() != nil {
		return true // deleted or fenced in the meantime
	}
	line := m.logger.Error().Err(err).Str("topic", r.name).Int32("partition", r.partition)
	var damage *storage.DamageError
	if !errors.As(err, &damage) {
		line.Msg("cannot read the log to verify it. Check the disk")
		return true
	}
	m.verifier.damage.Add(1)
	if !r.replaceable() {
		line.Msg("found damaged records, and no other replica is in sync. The partition stays in service. Stop the broker and run `leat log repair`, or restore a backup")
		return false
	}
	line.Msg("found damaged records. This replica is going offline and will be copied again from another one. Check the disk")
	r.damaged(r.log.Fence(damage))
	return true
}

// replaceable reports whether the partition has a leader and another in-sync replica.
func (r *Replica) replaceable() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.meta != nil && r.meta.Leader >= 0 &&
		slices.ContainsFunc(r.meta.ISR, func(id int32) bool { return id != r.manager.cfg.NodeID })
}
