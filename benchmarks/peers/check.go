package peers

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/maphash"

	"github.com/leatlog/leat/internal/kafka/record"
)

var errWrongOutput = errors.New("the output does not match the input")

// checker verifies a job's output against its input. It compares checksums that are sums over the final results, so
// neither the output order nor intermediate updates matter.
type checker struct {
	job      string
	expected uint64
	sessions map[int32]*session // each user's latest session
	// ignored holds the minutes whose records were written only to close earlier windows. Their own windows may still be
	// open.
	ignored map[int64]bool
	read    [partitions]struct {
		next     int64             // the next offset to read
		checksum uint64            // checksum of the records read so far
		latest   map[uint64]uint64 // each key's contribution to checksum
	}
}

type session struct {
	user, amount uint64
	start, end   int64
}

func (s *session) checksum() uint64 { return s.user * hashOf([2]int64{s.start, s.end}) * s.amount }

func newChecker(job string) *checker {
	c := &checker{job: job, sessions: map[int32]*session{}, ignored: map[int64]bool{}}
	for p := range c.read {
		c.read[p].latest = map[uint64]uint64{}
	}
	return c
}

func minute(timestamp int64) int64 { return timestamp / 60_000 }

// expect adds an input's results to the expected checksum.
func (c *checker) expect(in input) {
	if c.job == windowsJob {
		c.expected += in.checksum * hashOf(minute(in.timestamp))
	} else {
		c.expected += in.checksum
	}
	for _, p := range in.payments {
		s := c.sessions[p.user]
		if s == nil || in.timestamp-s.end > sessionGap.Milliseconds() {
			s = &session{user: hash(appendKey(nil, p.user)), start: in.timestamp}
			c.sessions[p.user] = s
		}
		c.expected -= s.checksum()
		s.end = in.timestamp
		s.amount += p.amount
		c.expected += s.checksum()
	}
}

// matches reads the output up to these offsets, and reports whether it is complete and correct.
func (c *checker) matches(ctx context.Context, out *topic, ends []int64) (bool, error) {
	err := parallel(ctx, partitions, func(ctx context.Context, p int) error {
		read := &c.read[p]
		from := read.next
		read.next = ends[p]
		return out.read(ctx, p, from, ends[p], func(r *record.Record) {
			if isNexmark(c.job) {
				read.checksum += nexmarkChecksum(r.Value)
				return
			}
			key := hash(r.Key)
			if c.job == profilesJob+joinVariant {
				read.checksum += key * visits(r.Value)
				return
			}
			if c.job == filterJob || c.job == joinJob {
				read.checksum += key * hash(r.Value)
				return
			}
			part := c.ofUpdate(r.Key, r.Value)
			read.checksum += part - read.latest[key]
			read.latest[key] = part
			if part == 0 {
				delete(read.latest, key)
			}
		})
	})
	var total uint64
	for _, read := range c.read {
		total += read.checksum
	}
	return err == nil && total == c.expected, err
}

// ofUpdate returns the checksum of a row of a table. It is 0 for a row that was removed.
func (c *checker) ofUpdate(key, value []byte) uint64 {
	if len(value) < 8 {
		return 0
	}
	n := binary.BigEndian.Uint64(value)
	switch c.job {
	case totalsJob:
		return hash(key) * n
	case profilesJob:
		return hash(key) * (n - 1)
	}
	key, start := cutTime(key)
	switch {
	case c.ignored[minute(start)]:
		return 0
	case c.job == windowsJob:
		return hash(key) * hashOf(minute(start)) * n
	}
	key, end := cutTime(key)
	return (&session{hash(key), n, start, end}).checksum()
}

// cutTime splits a window timestamp off the end of a key.
func cutTime(key []byte) (rest []byte, timestamp int64) {
	if len(key) < 8 {
		return key, 0
	}
	return key[:len(key)-8], int64(binary.BigEndian.Uint64(key[len(key)-8:]))
}

var seed = maphash.MakeSeed()

// Hashes are odd, so that their products lose no bits.
func hash(b []byte) uint64                { return maphash.Bytes(seed, b) | 1 }
func hashOf[T comparable](value T) uint64 { return maphash.Comparable(seed, value) | 1 }
