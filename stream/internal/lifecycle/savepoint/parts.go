package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
)

// This file copies partitions to the savepoint's files.

// mostCopiers limits how many partitions are copied at once, and with that the memory that a save needs.
const mostCopiers = 8

type partKey struct {
	topicKey
	partition int
}

// partCopy is what the passes so far have copied of a partition.
type partCopy struct {
	partFile
	// The file covers the offsets in [from, next). extendedAt is when the last pass began.
	from, next int64
	extendedAt time.Time
}

// isVolatile reports whether a topic must be copied before the app resumes. Later records would displace the saved ones
// in a compacted topic, and the app deletes what it has processed from its own topics.
//
// A vault is compacted too, but only an erasure displaces a key. And events are never displaced.
func (s *save) isVolatile(t *topic) bool {
	return (t.Kind.isOwn() || t.isCompacted()) && t.Kind != vault && s.events[t.Name] == ""
}

func (t *topic) key(partition int) partKey { return partKey{topicKey{t.Name, t.id()}, partition} }

func (s *save) newFile(t *topic, partition int) partFile {
	name := fmt.Sprintf("%04d-%.200s-%d%s", s.files.Add(1), t.Name, partition, partSuffix)
	return partFile{path: filepath.Join(s.Dir, name)}
}

// eachPart calls f concurrently for the partitions of the savepoint's topics.
func (s *save) eachPart(ctx context.Context, f func(ctx context.Context, t *topic, partition int) error) error {
	copiers, copying := errgroup.WithContext(ctx)
	copiers.SetLimit(min(mostCopiers, 2*runtime.GOMAXPROCS(0)))
	for _, t := range s.index.Topics {
		for i := range t.Parts {
			copiers.Go(func() error {
				if err := f(copying, t, i); err != nil {
					return fmt.Errorf("copy %s: %w", t.partition(i), err)
				}
				return nil
			})
		}
	}
	if err := copiers.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// copyVolatile extends the copies of the volatile topics to the ends that the last survey has found. It removes the copies
// of topics that the savepoint no longer includes.
func (s *save) copyVolatile(ctx context.Context) error {
	previous := s.copies
	s.copies = map[partKey]*partCopy{}
	for _, t := range s.index.Topics {
		if !s.isVolatile(t) {
			continue
		}
		if previous[t.key(0)] == nil {
			s.Log.Info().Str("topic", t.Name).Msg("save: copying a topic")
		}
		for i := range t.Parts {
			s.copies[t.key(i)] = cmp.Or(previous[t.key(i)], &partCopy{})
			delete(previous, t.key(i))
		}
	}
	for _, c := range previous {
		if err := c.remove(); err != nil {
			return err
		}
	}
	return s.eachPart(ctx, func(ctx context.Context, t *topic, i int) error {
		if c := s.copies[t.key(i)]; c != nil {
			return s.extendCopy(ctx, t, i, c)
		}
		return nil
	})
}

// extendCopy makes c cover a partition's saved range. It starts over if the existing records are useless or may be outdated.
func (s *save) extendCopy(ctx context.Context, t *topic, i int, c *partCopy) error {
	p := t.Parts[i]
	if continues := c.from <= p.From && p.From < c.next && c.next <= p.End; continues {
		previous := c.extendedAt
		hasGrown := c.next < p.End
		if err := s.appendTo(ctx, t, i, c); err != nil {
			return err
		}
		mayMissDeletions := hasGrown && t.isCompacted() && t.tombstones.MayHaveExpired(time.Since(previous))
		if !mayMissDeletions {
			return nil
		}
	}
	if err := c.remove(); err != nil {
		return err
	}
	*c = partCopy{partFile: s.newFile(t, i), from: p.From, next: p.From}
	return s.appendTo(ctx, t, i, c)
}

func (s *save) appendTo(ctx context.Context, t *topic, i int, c *partCopy) error {
	from := c.next
	c.next = t.Parts[i].End
	c.extendedAt = s.Time
	if err := c.extend(func(add func(*plan.Record) error) error { return s.read(ctx, t, i, from, c.next, add) }); err != nil {
		return err
	}
	return s.checkRetention(ctx, t, i)
}

// complete does everything for which the apps needn't pause. It copies the remaining topics, and finishes all files.
func (s *save) complete(ctx context.Context) error {
	for _, t := range s.index.Topics {
		if !s.isVolatile(t) {
			s.Log.Info().Str("topic", t.Name).Msg("save: copying a topic")
		}
	}
	if err := s.eachPart(ctx, s.completePart); err != nil {
		return err
	}
	found, err := s.Client.Topics(ctx)
	if err != nil {
		return err
	}
	for _, t := range s.index.Topics {
		if !s.isVolatile(t) && !isSameTopic(s.found[t.Name], found[t.Name]) {
			return fmt.Errorf("topic %s was deleted during the save: save again", t.Name)
		}
	}
	return nil
}

func (s *save) completePart(ctx context.Context, t *topic, i int) error {
	p := t.Parts[i]
	if t.Kind == input || t.Kind == letters {
		if err := s.noteBefore(ctx, t, i); err != nil {
			return err
		}
	}
	c := s.copies[t.key(i)]
	if c != nil && (c.records == 0 || c.first >= p.From) {
		return c.finish(p)
	}
	file := s.newFile(t, i)
	err := file.extend(func(add func(*plan.Record) error) error {
		if c == nil {
			return s.readStable(ctx, t, i, add)
		}
		var copied part // leave out the records that the app has processed or deleted since they were copied
		c.describe(&copied)
		return errors.Join(eachSaved(s.Dir, &copied, p.From, add), c.remove())
	})
	if err != nil {
		return err
	}
	return file.finish(p)
}

// readStable passes the records to be saved from a partition that isn't volatile to add.
func (s *save) readStable(ctx context.Context, t *topic, i int, add func(*plan.Record) error) (err error) {
	p := t.Parts[i]
	isSaved := func(*plan.Record) bool { return true }
	switch {
	case t.Kind == vault:
		// A key is stored before it is used, so the present end covers the keys of all saved records.
		p.End, err = s.Client.ListOffset(ctx, t.partition(i), client.LatestOffset)
		if err != nil {
			return err
		}
		erased := vaulttopic.Erasures{} // don't save erased people's keys that compaction hasn't removed yet
		isSaved = func(r *plan.Record) bool { return !erased.Covers(string(r.Key)) }
		err = s.read(ctx, t, i, p.From, p.End, func(r *plan.Record) error { erased.Add(r); return nil })
	case s.events[t.Name] != "":
		var events catalog.Index // omit stray records, which would look genuine once restored in a transaction
		isSaved = events.Counts
		err = s.read(ctx, t, i, p.From, p.End, func(r *plan.Record) error { events.Add(r); return nil })
	}
	if err != nil || p.From >= p.End {
		return err
	}
	err = s.read(ctx, t, i, p.From, p.End, func(r *plan.Record) error {
		if !isSaved(r) {
			return nil
		}
		return add(r)
	})
	if err != nil {
		return err
	}
	return s.checkRetention(ctx, t, i)
}

// checkRetention returns an error if a partition that was just copied may have lost unread records before that.
func (s *save) checkRetention(ctx context.Context, t *topic, i int) error {
	p := t.Parts[i]
	if t.Kind.isOwn() || p.Unread >= p.End || s.AcceptLostRecords {
		return nil
	}
	start, err := s.Client.ListOffset(ctx, t.partition(i), client.EarliestOffset)
	if err == nil && start > max(p.From, p.Unread) {
		return errors.New("its retention has deleted unread records during the save: raise the retention, and save again")
	}
	return err
}
