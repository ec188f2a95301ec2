package backup

import (
	"io"
	"sort"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// pack is an object that is about to be uploaded. It reads its content straight from the segment files, so an upload
// needs no buffer of the object's size.
type pack struct {
	object object
	parts  []filePart
}

// filePart is a range of a file, and its place in a pack.
type filePart struct {
	file           io.ReaderAt
	position, size int64
	inPack         int64
	view           *storage.View // of the file's log
}

func (f filePart) read() (record.Batch, error) {
	data := make([]byte, f.size)
	return data, vfs.ReadFull(f.file, data, f.position)
}

// ReadAt implements io.ReaderAt.
func (p *pack) ReadAt(buffer []byte, at int64) (n int, err error) {
	first := sort.Search(len(p.parts), func(i int) bool { return p.parts[i].inPack+p.parts[i].size > at })
	for _, part := range p.parts[first:] {
		if n == len(buffer) {
			break
		}
		skip := at + int64(n) - part.inPack
		size := int(min(part.size-skip, int64(len(buffer)-n)))
		// A truncated log's extents are discarded (see [source.extentsOf]), but the others in the pack are still good.
		if err := vfs.ReadFull(part.file, buffer[n:n+size], part.position+skip); err != nil && part.view.Truncated() {
			clear(buffer[n : n+size])
		} else if err != nil {
			return n, err
		}
		n += size
	}
	if n < len(buffer) {
		return n, io.EOF
	}
	return n, nil
}

// packer lays out ranges of logs in packs, and uploads them.
//
// Small extents share a pack, to save requests. A large one gets an object of its own, which can be deleted without
// regard to other extents (purge.go).
type packer struct {
	cfg      *Config
	manifest int64
	vault    bool
	packs    []*pack
	shared   *pack // the last pack for small extents, or nil
}

// placed is an extent in a pack that may still grow. If pack is nil, the extent is already in the bucket.
type placed struct {
	extent
	pack *pack
}

// piece is an extent that has no place yet.
type piece struct {
	extent
	parts []filePart
}

// split verifies a range's batches, and divides them into extents that end once they have the given size.
func (p *pinned) split(size int64) (pieces []*piece, err error) {
	var current *piece
	err = p.scan(func(header record.Batch, content filePart) {
		if current == nil || current.Size >= size {
			current = &piece{}
			pieces = append(pieces, current)
		}
		current.add(header)
		last := len(current.parts) - 1
		if last >= 0 && current.parts[last].file == content.file && current.parts[last].position+current.parts[last].size == content.position {
			current.parts[last].size += content.size
		} else {
			current.parts = append(current.parts, content)
		}
	})
	return pieces, err
}

// add adds a range to the packs. Pass the result to [source.extentsOf] after the upload. Unless mayShare is true, even
// a small extent gets its own object.
func (k *packer) add(p *pinned, mayShare bool) (extents []placed, err error) {
	pieces, err := p.split(k.cfg.Limits.ExtentBytes)
	if err != nil {
		return nil, err
	}
	for _, x := range pieces {
		into, err := k.packFor(mayShare && k.cfg.Limits.isSmall(x.extent))
		if err != nil {
			return nil, err
		}
		x.Position = into.object.Size
		for _, part := range x.parts {
			part.inPack = into.object.Size
			part.view = &p.source.view
			into.parts = append(into.parts, part)
			into.object.Size += part.size
		}
		extents = append(extents, placed{extent: x.extent, pack: into})
	}
	return extents, nil
}

// packFor returns either the shared pack, or an empty one.
func (k *packer) packFor(shares bool) (*pack, error) {
	if shares && k.shared != nil && k.shared.object.Size < k.cfg.Limits.PackBytes {
		return k.shared, nil
	}
	o, err := newObject(k.manifest, k.vault, k.cfg.Random)
	if err != nil {
		return nil, err
	}
	empty := &pack{object: o}
	k.packs = append(k.packs, empty)
	if shares {
		k.shared = empty
	}
	return empty, nil
}

// upload uploads the packs, at most limit at a time. It paces them for as long as isUrgent returns false.
func (k *packer) upload(s Store, limit int, isUrgent func() bool) error {
	packs := k.packs // if the node stops, uploads may still be running when the caller resets the packer
	bytes := int64(0)
	for _, p := range packs {
		bytes += p.object.Size
	}
	shared := newPace(s, bytes, k.cfg.Interval, isUrgent)
	return s.each(len(packs), limit, func(i int) error {
		return s.upload(packs[i].object, pacedReader{content: packs[i], pace: shared})
	})
}

// extentsOf returns the final form of a range's extents. It fails if the uploaded bytes may differ from those that
// were verified.
func (s *source) extentsOf(list []placed) ([]extent, error) {
	if s.view.Truncated() {
		return nil, storage.ErrChanged
	}
	extents := make([]extent, len(list))
	for i, x := range list {
		extents[i] = x.extent
		if x.pack != nil {
			extents[i].Object = x.pack.object
		}
	}
	return extents, nil
}
