package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
)

// # Why an empty location is not a new backup
//
// A mount that has failed, a bucket that was emptied, a mistyped URL and an unused prefix all look the same. The URL
// can't tell them apart, because one backup can have many. So only a cluster that has never had a backup begins one by
// itself. Any other cluster waits until its backup is back, or until the operator calls [Begin].

// errVanished means that a location has lost the backup, or isn't the backup's location.
var errVanished = errors.New("the backup is not at its location")

// Begin creates an empty backup that belongs to a cluster. It returns fs.ErrExist if the location has a backup.
func Begin(s Store, cluster string) error {
	if exists, err := Exists(s); err != nil {
		return err
	} else if exists {
		return fs.ErrExist
	}
	first := header{Number: 1, Base: 1, Oldest: 1, Floor: 1, Cluster: cluster, Time: s.Now().UnixMilli()}
	_, _, err := s.publish(&state{}, &manifest{header: first})
	return err
}

// beginFirst begins the cluster's first backup. It returns an error unless all brokers confirm that they have no receipt.
func (c *coordinator) beginFirst(image *metadata.Image, probe *prepareRequest) error {
	k := &cut{}
	for _, b := range image.Brokers() {
		k.members = append(k.members, &member{id: b.ID, plan: probe})
	}
	if !k.prepare(c.ask, c.cfg) {
		return errStopped
	}
	begin := fmt.Sprintf("run `leat backup init %s --cluster=%s`", printable.Arg(c.cfg.URL), image.ClusterID())
	if k.hasReceipt() {
		return fmt.Errorf("%w: this cluster has had a backup, but %s is empty. Mount it, put it back or correct backup.url, and it will continue. "+
			"To begin a new backup there instead, %s", errVanished, c.cfg.URL, begin)
	}
	if i := slices.IndexFunc(k.members, (*member).failed); i >= 0 {
		return fmt.Errorf("broker %d: %w. Only that broker may know of an earlier backup. To begin a new one without it, %s", k.members[i].id, k.members[i].err, begin)
	}
	return Begin(c.cfg.store(c.cfg.Context), image.ClusterID())
}

// anchoredBucket creates objects only next to an existing manifest. If a mount vanishes during a round, the objects
// would otherwise go to the local disk, and count as backed up.
type anchoredBucket struct {
	bucket.Bucket
	// manifest returns the number of a manifest that the backup is known to have.
	manifest func() int64
}

// Create implements [bucket.Bucket].
func (b anchoredBucket) Create(ctx context.Context, name string, content *io.SectionReader) error {
	if err := b.check(ctx); err != nil {
		return err
	}
	if err := b.Bucket.Create(ctx, name, content); err != nil {
		return err
	}
	return b.check(ctx)
}

func (b anchoredBucket) check(ctx context.Context) error {
	switch err := b.ReadAt(ctx, manifestName(b.manifest()), make([]byte, 1), 0); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: check that it is mounted on all nodes, and that they have the same backup.url", errVanished)
	case errors.Is(err, io.ErrUnexpectedEOF): // the manifest is damaged, but it is there
		return nil
	default:
		return err
	}
}

// findUploads fails the members whose new objects aren't in the coordinator's bucket.
//
// Suppose that the backup has been copied, and that the nodes are being restarted with the copy's URL. Both places have the
// same manifests, so a broker can't tell that it uploads to one while the coordinator publishes in the other.
func (c *coordinator) findUploads(k *cut) error {
	store := c.cfg.store(c.cfg.Context)
	for _, m := range k.members {
		uploaded := m.uploaded(c.session.orders[m.id])
		err := store.each(len(uploaded), parallelReads, func(i int) error { return store.readAt(uploaded[i], make([]byte, 1), 0) })
		if _, isMissing := asDamage(err); isMissing {
			m.err = errors.New("its uploads don't arrive in the controller's backup: give all nodes the same backup.url. A directory must be shared between their machines")
			m.report = report{}
			delete(c.session.orders, m.id)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// uploaded returns the objects that a member has created in this round, or for its rewrite order, which may be nil.
func (m *member) uploaded(order *rewriteOrder) (objects []object) {
	var extents []extent
	for _, p := range m.report.Partitions {
		extents = append(extents, p.Added...)
	}
	if order != nil && m.prepared.Rewritten != nil {
		isKept := func(e extent) bool { return e.Object.Manifest < order.Manifest }
		for _, r := range m.prepared.Rewritten.Chains {
			extents = append(extents, slices.DeleteFunc(slices.Clone(r.Extents), isKept)...)
		}
	}
	isListed := map[object]bool{}
	for _, e := range extents {
		if !isListed[e.Object] {
			isListed[e.Object] = true
			objects = append(objects, e.Object)
		}
	}
	return objects
}

// AreEqual reports whether two locations hold the same backup in the same state. One may be a copy of the other, or
// another name for it.
func AreEqual(a, b Store) bool {
	first, firstErr := a.readNewest()
	second, secondErr := b.readNewest()
	return firstErr == nil && secondErr == nil && bytes.Equal(first, second)
}

// In returns the same point in an equal backup. See [AreEqual].
func (p *Point) In(s Store) *Point {
	moved := *p
	moved.store = s
	return &moved
}

// readNewest returns the newest manifest without decoding it.
func (s Store) readNewest() ([]byte, error) {
	number, err := s.newestNumber(0)
	if err != nil {
		return nil, err
	}
	return s.readAll(manifestName(number))
}
