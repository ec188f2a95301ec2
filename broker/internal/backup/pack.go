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
	file           vfs.File
	position, size int64
	inPack         int64
}

func (p *pack) add(file vfs.File, position, size int64) {
	last := len(p.parts) - 1
	if last >= 0 && p.parts[last].file == file && p.parts[last].position+p.parts[last].size == position {
		p.parts[last].size += size
	} else {
		p.parts = append(p.parts, filePart{file: file, position: position, size: size, inPack: p.object.Size})
	}
	p.object.Size += size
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
		if err := vfs.ReadFull(part.file, buffer[n:n+size], part.position+skip); err != nil {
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
type packer struct {
	cfg      *Config
	manifest int64
	vault    bool
	packs    []*pack
}

// placed is an extent in a pack that may still grow.
type placed struct {
	extent
	pack *pack
}

// add verifies a range's batches and adds them to the packs. Pass the result to [extentsOf] after the upload.
func (k *packer) add(p *pinned) (extents []placed, err error) {
	next := p.from
	for _, slice := range p.slices {
		err := slice.Scan(next, func(header record.Batch, position int64) error {
			current, err := k.current()
			if err != nil {
				return err
			}
			last := len(extents) - 1
			if last < 0 || extents[last].pack != current || extents[last].Size >= k.cfg.Limits.ExtentBytes {
				extents = append(extents, placed{extent: extent{Position: current.object.Size}, pack: current})
			}
			extents[len(extents)-1].add(header)
			current.add(slice.File, position, int64(header.Size()))
			next = header.NextOffset()
			return nil
		})
		if err != nil {
			k.undo(extents)
			return nil, err
		}
	}
	return extents, nil
}

// current returns a pack that has room.
func (k *packer) current() (*pack, error) {
	if n := len(k.packs); n > 0 && k.packs[n-1].object.Size < k.cfg.Limits.PackBytes {
		return k.packs[n-1], nil
	}
	o, err := newObject(k.manifest, k.vault, k.cfg.Random)
	if err != nil {
		return nil, err
	}
	k.packs = append(k.packs, &pack{object: o})
	return k.packs[len(k.packs)-1], nil
}

// undo removes the most recently added extents, so that one unreadable log can't fail the upload of the others.
func (k *packer) undo(extents []placed) {
	if len(extents) == 0 {
		return
	}
	first := extents[0]
	for k.packs[len(k.packs)-1] != first.pack {
		k.packs = k.packs[:len(k.packs)-1]
	}
	p := first.pack
	p.object.Size = first.Position
	p.parts = p.parts[:sort.Search(len(p.parts), func(i int) bool { return p.parts[i].inPack >= first.Position })]
	if len(p.parts) == 0 {
		k.packs = k.packs[:len(k.packs)-1]
	}
}

// upload uploads the packs, at most limit at a time. It paces them for as long as isUrgent returns false.
func (k *packer) upload(s Store, limit int, isUrgent func() bool) error {
	bytes := int64(0)
	for _, p := range k.packs {
		bytes += p.object.Size
	}
	shared := newPace(s, bytes, k.cfg.Interval, isUrgent)
	return s.each(len(k.packs), limit, func(i int) error {
		return s.upload(k.packs[i].object, pacedReader{content: k.packs[i], pace: shared})
	})
}

// extentsOf returns the final form of a range's extents. It fails if the uploaded bytes may differ from those that
// were verified.
func extentsOf(p *pinned, list []placed) ([]extent, error) {
	if p.source.view.Truncated() {
		return nil, storage.ErrChanged
	}
	extents := make([]extent, len(list))
	for i, x := range list {
		extents[i] = x.extent
		extents[i].Object = x.pack.object
	}
	return extents, nil
}
