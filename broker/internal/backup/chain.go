package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// The folders of a backup.
const (
	manifestFolder = "manifests/"
	packFolder     = "packs/"
	vaultFolder    = "vaults/"
)

// partitionID identifies a partition. A topic that is deleted and created again has a new ID.
type partitionID struct {
	_     struct{} `cbor:",toarray"`
	Topic metadata.UUID
	Index int32
	// Retired is 0, except in the key of a vault's chain that no leader extends any more. See vault.go.
	Retired int64
}

func idOf(topic metadata.UUID, index int32) partitionID {
	return partitionID{Topic: topic, Index: index}
}

func (p partitionID) compare(other partitionID) int {
	return cmp.Or(bytes.Compare(p.Topic[:], other.Topic[:]), cmp.Compare(p.Index, other.Index), cmp.Compare(p.Retired, other.Retired))
}

func sortedIDs[V any](m map[partitionID]V) []partitionID {
	return slices.SortedFunc(maps.Keys(m), partitionID.compare)
}

// object identifies an object that holds batches.
type object struct {
	_ struct{} `cbor:",toarray"`
	// Manifest is the number of the first manifest that could refer to the object.
	Manifest int64
	Random   uint64
	Vault    bool
	Size     int64
}

func newObject(manifest int64, vault bool, random io.Reader) (object, error) {
	number, err := randomNumber(random)
	return object{Manifest: manifest, Random: number, Vault: vault}, err
}

func randomNumber(random io.Reader) (number uint64, err error) {
	err = binary.Read(random, binary.BigEndian, &number)
	return number, err
}

func (o object) name() string {
	folder := packFolder
	if o.Vault {
		folder = vaultFolder
	}
	return fmt.Sprintf("%s%012d-%016x", folder, o.Manifest, o.Random)
}

// extent is a part of an object that holds consecutive batches of one partition.
type extent struct {
	_              struct{} `cbor:",toarray"`
	Object         object
	Position, Size int64
	// From is the first batch's base offset, and To is the offset after the last batch.
	From, To int64
	// Epoch is the last batch's leader epoch.
	Epoch int32
	// Checksum is the CRC-32C of the batches' headers. Each header has a checksum of the batch's records, but that one
	// doesn't cover the offset or the leader epoch.
	Checksum uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// add extends e by a batch, of which it needs only the header.
func (e *extent) add(b record.Batch) {
	if e.Size == 0 {
		e.From = b.BaseOffset()
	}
	e.Size += int64(b.Size())
	e.To = b.NextOffset()
	e.Epoch = b.LeaderEpoch()
	e.Checksum = crc32.Update(e.Checksum, castagnoli, b[:record.HeaderSize])
}

// verify checks that data is the extent's content.
func (e extent) verify(data []byte) error {
	found := extent{Object: e.Object, Position: e.Position}
	err := eachBatch(data, func(b record.Batch) error {
		found.add(b)
		return b.Validate()
	})
	if err == nil && found != e {
		err = record.ErrCRC
	}
	if err != nil {
		return &ObjectError{Name: e.Object.name(), Err: fmt.Errorf("%w between bytes %d and %d: %w", errDamaged, e.Position, e.Position+e.Size, err)}
	}
	return nil
}

func eachBatch(data []byte, visit func(record.Batch) error) error {
	for len(data) > 0 {
		batch, rest, err := record.Parse(data)
		if err != nil {
			return err
		}
		if err := visit(batch); err != nil {
			return err
		}
		data = rest
	}
	return nil
}

// chain is the backup of one partition. Copies of a chain share their extents, which are never modified.
type chain struct {
	// Start is the log start offset. The first extent may begin below it.
	Start   int64
	Extents []extent // sorted by offset
	Vault   vault    // zero unless the partition holds erasable keys
}

// tail says where a chain ends.
type tail struct {
	_     struct{} `cbor:",toarray"`
	End   int64
	Epoch int32 // of the last batch, or -1 if there is none
}

func (c chain) tail() tail {
	if len(c.Extents) == 0 {
		return tail{End: c.Start, Epoch: -1}
	}
	return c.Extents[len(c.Extents)-1].tail()
}

func (e extent) tail() tail { return tail{End: e.To, Epoch: e.Epoch} }

// countUpTo returns how many extents end at or below an offset.
func (c chain) countUpTo(offset int64) int {
	return sort.Search(len(c.Extents), func(i int) bool { return c.Extents[i].To > offset })
}

// withProgress returns c after a leader's upload.
func (c chain) withProgress(p progress, topic string, cut time.Time) chain {
	c.Start = p.Start
	if kept := c.countUpTo(p.Keep); kept < len(c.Extents) || len(p.Added) > 0 {
		c.Extents = slices.Concat(c.Extents[:kept], p.Added)
	}
	if p.PurgeEvery == 0 {
		c.Extents = c.Extents[c.countUpTo(c.Start):]
		return c
	}
	if !c.isVault() {
		c.Vault = vault{Topic: topic, PurgedAt: cut.UnixMilli()} // the bucket had no keys before
	}
	c.Vault.PurgeEvery = p.PurgeEvery
	c.Vault.Unpurged = c.Vault.Unpurged || len(p.Added) > 0
	return c
}

// sharedWith returns the longest beginning of c whose extents are also the beginning of other.
func (c chain) sharedWith(other chain) chain {
	shared := 0
	for shared < min(len(c.Extents), len(other.Extents)) && c.Extents[shared] == other.Extents[shared] {
		shared++
	}
	c.Extents = c.Extents[:shared]
	return c
}

func (c chain) equal(other chain) bool {
	return c.Start == other.Start && c.Vault == other.Vault && slices.Equal(c.Extents, other.Extents)
}

// edit turns one chain into another. The new chain has the old extents from First up to End, followed by Added.
type edit struct {
	_          struct{} `cbor:",toarray"`
	Partition  partitionID
	Start      int64
	Vault      vault
	First, End int
	Added      []extent
}

func editOf(id partitionID, old, next chain) edit {
	e := edit{Partition: id, Start: next.Start, Vault: next.Vault, Added: next.Extents}
	if len(next.Extents) == 0 {
		return e
	}
	e.First = old.countUpTo(next.Extents[0].From)
	e.End = e.First
	for e.End < len(old.Extents) && len(e.Added) > 0 && old.Extents[e.End] == e.Added[0] {
		e.End++
		e.Added = e.Added[1:]
	}
	return e
}

func (e *edit) apply(old chain) (chain, error) {
	if e.First < 0 || e.First > e.End || e.End > len(old.Extents) {
		return chain{}, fmt.Errorf("it keeps extents %d to %d of %d", e.First, e.End, len(old.Extents))
	}
	next := chain{Start: e.Start, Vault: e.Vault, Extents: slices.Concat(old.Extents[e.First:e.End], e.Added)}
	end := int64(0)
	for _, x := range next.Extents {
		insideObject := x.Position >= 0 && x.Size > 0 && x.Size <= x.Object.Size && x.Position <= x.Object.Size-x.Size
		if x.From < end || x.To <= x.From || !insideObject {
			return chain{}, fmt.Errorf("the extent for offsets %d to %d is invalid", x.From, x.To)
		}
		end = x.To
	}
	return next, nil
}
