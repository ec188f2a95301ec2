package brokersim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/bucket"
)

// The folders of a backup. See package backup.
const (
	manifestFolder = "manifests/"
	vaultFolder    = "vaults/"
)

var errBucket = errors.New("sim: the bucket fails")

// objects is a bucket without delays or faults.
type objects map[string][]byte

func (o objects) Create(_ context.Context, name string, content *io.SectionReader) error {
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return o.put(name, data)
}

func (o objects) put(name string, data []byte) error {
	if _, taken := o[name]; taken {
		return fs.ErrExist
	}
	o[name] = data
	return nil
}

func (o objects) ReadAll(_ context.Context, name string) ([]byte, error) {
	data, exists := o[name]
	if !exists {
		return nil, fs.ErrNotExist
	}
	return bytes.Clone(data), nil
}

func (o objects) ReadAt(_ context.Context, name string, buffer []byte, position int64) error {
	data, exists := o[name]
	switch {
	case !exists:
		return fs.ErrNotExist
	case position+int64(len(buffer)) > int64(len(data)):
		return io.ErrUnexpectedEOF
	}
	copy(buffer, data[position:])
	return nil
}

func (o objects) List(_ context.Context, folder, after string) (list []bucket.Object, err error) {
	for name, data := range o {
		if strings.HasPrefix(name, folder) && name > after {
			list = append(list, bucket.Object{Name: name, Size: int64(len(data))})
		}
	}
	slices.SortFunc(list, func(a, b bucket.Object) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

func (o objects) Delete(_ context.Context, names []string) error {
	for _, name := range names {
		delete(o, name)
	}
	return nil
}

func (objects) KeepsDeleted(context.Context) (bool, error) { return false, nil }

// snapshot is a copy of the bucket at one instant. It notes which packs and vault objects are read.
type snapshot struct {
	objects
	read map[string]bool
}

func (b *backupStore) snapshot() *snapshot {
	return &snapshot{objects: maps.Clone(b.objects), read: map[string]bool{}}
}

func (s *snapshot) ReadAt(ctx context.Context, name string, buffer []byte, position int64) error {
	s.read[name] = true
	return s.objects.ReadAt(ctx, name, buffer, position)
}

// bucketFaults describes how the bucket misbehaves. The zero value is a healthy bucket.
type bucketFaults struct {
	slow       time.Duration // the longest additional delay of a request or an answer
	down, full bool
	// unsure is how many of 1,000 requests fail. Half of them have taken effect.
	unsure int
	// late is how many of 1,000 writes fail, but take effect seconds later.
	late int
}

func hasBackup(c *Cluster, _ *machine) bool { return c.backup != nil }

// disturbBucket makes the bucket misbehave for a while.
func (c *Cluster) disturbBucket(f bucketFaults) {
	b := c.backup
	b.faults = f
	c.outside.After(c.s.Between(200*time.Millisecond, 6*time.Second), func() {
		if b.faults == f {
			b.faults = bucketFaults{}
		}
	})
}

// bucketClient is a connection to the faulty bucket. Its methods block the calling task.
type bucketClient struct {
	c    *Cluster
	node *machine // nil for the operator
	// roundBegan is when this client last checked for a newer manifest. A coordinator does that before each round.
	roundBegan time.Duration
	delayed    bool // a request has met a slow bucket
	// abandoned is the backup's previous location, if this client's process was started before the backup moved.
	abandoned objects
}

func (x *bucketClient) location() objects {
	if x.abandoned != nil {
		return x.abandoned
	}
	return x.c.backup.objects
}

// moveBackup copies the backup to another location, and restarts the nodes with that location at different times.
func (c *Cluster) moveBackup() {
	b := c.backup
	c.Say("the backup is copied to another location")
	for id := int32(1); id <= guestID; id++ {
		n := c.nodes[id]
		if n.bucket != nil && n.bucket.abandoned == nil {
			n.bucket.abandoned = b.objects
			c.outside.After(c.s.Between(0, 5*time.Second), func() { c.finishMove(n) })
		}
	}
	b.objects = maps.Clone(b.objects)
}

// finishMove restarts a node if it still uses the backup's previous location.
func (c *Cluster) finishMove(n *machine) {
	if n.bucket != nil && n.bucket.abandoned != nil {
		c.stop(n, false)
	}
}

var _ bucket.Bucket = (*bucketClient)(nil)

func (x *bucketClient) latency() time.Duration {
	slow := x.c.backup.faults.slow
	x.delayed = x.delayed || slow > 0
	return x.c.s.Between(500*time.Microsecond, 8*time.Millisecond+slow)
}

// request sends a request, which calls effect when it arrives. It may still arrive after the sender has died.
func (x *bucketClient) request(ctx context.Context, writes bool, effect func() error) error {
	s := x.c.s
	f := x.c.backup.faults
	if err := ctx.Err(); err != nil {
		return err
	}
	arrives := x.latency()
	returns := arrives + x.latency()
	failed := f.down || s.Chance(f.unsure)
	lost := failed && (f.down || s.Chance(500))
	if writes && s.Chance(f.late) {
		x.c.stats.LateWrites++
		failed = true
		arrives += s.Between(100*time.Millisecond, 10*time.Second)
	}
	var err error
	if !lost {
		s.After(arrives, func() { err = effect() })
	}
	s.Sleep(returns)
	if failed {
		x.c.stats.BucketErrors++
		return errBucket
	}
	return errors.Join(err, ctx.Err())
}

func (x *bucketClient) Create(ctx context.Context, name string, content *io.SectionReader) error {
	c := x.c
	b := c.backup
	published := publication{cluster: c, roundBegan: x.roundBegan, sent: c.s.now}
	if x.node != nil {
		published.clock = x.node.wall
	}
	c.s.Sleep(x.latency()) // the log may change before its files are read
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(name, vaultFolder) && bytes.Contains(data, []byte(secretPrefix)) {
		c.Fail("I15: a vault's key was uploaded to %s", name)
	}
	if strings.HasPrefix(name, manifestFolder) {
		c.publishing()
	}
	return x.request(ctx, true, func() error {
		if b.faults.full {
			return errBucket
		}
		if err := x.location().put(name, data); err != nil {
			return err
		}
		c.s.note("object", int64(digestOf([]byte(name))), int64(digestOf(data)))
		c.Say("the bucket stores %s with %d bytes", name, len(data))
		c.stats.ObjectsStored++
		if strings.HasPrefix(name, manifestFolder) && x.abandoned == nil {
			b.publications[name] = published
		}
		return nil
	})
}

func (x *bucketClient) ReadAll(ctx context.Context, name string) (data []byte, err error) {
	err = x.request(ctx, false, func() (err error) {
		data, err = x.location().ReadAll(ctx, name)
		return err
	})
	return data, err
}

func (x *bucketClient) ReadAt(ctx context.Context, name string, buffer []byte, position int64) error {
	return x.request(ctx, false, func() error { return x.location().ReadAt(ctx, name, buffer, position) })
}

func (x *bucketClient) List(ctx context.Context, folder, after string) (list []bucket.Object, err error) {
	err = x.request(ctx, false, func() (err error) {
		list, err = x.location().List(ctx, folder, after)
		return err
	})
	if folder == manifestFolder && after != "" {
		x.roundBegan = x.c.s.now
		x.c.timeline.cutting.Ring()
	}
	return list, err
}

// Delete removes only some of the objects if the bucket is failing.
func (x *bucketClient) Delete(ctx context.Context, names []string) error {
	c := x.c
	return x.request(ctx, true, func() (err error) {
		for _, name := range names {
			if c.s.Chance(c.backup.faults.unsure) {
				err = errBucket
				continue
			}
			c.Say("the bucket deletes %s", name)
			c.stats.ObjectsSwept++
			delete(x.location(), name)
		}
		return err
	})
}

func (x *bucketClient) KeepsDeleted(ctx context.Context) (bool, error) {
	return false, x.request(ctx, false, func() error { return nil })
}
