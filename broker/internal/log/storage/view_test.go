package storage

import (
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A backup must not copy damage. That includes the base offset and the leader epoch, which no checksum covers.
func TestScanFindsEveryFlippedBit(t *testing.T) {
	disk := vfs.NewMem()
	l := mustOpen(t, disk, smallConfig())
	for range 3 {
		mustAppend(t, l, batchOf(1, 20, "value"))
	}
	slice, err := l.View().Slice(0, l.EndOffset())
	if err != nil {
		t.Fatal(err)
	}
	defer slice.Release()
	scan := func() error { return slice.Scan(0, func(record.Batch, int64) error { return nil }) }
	if err := scan(); err != nil {
		t.Fatal(err)
	}
	for position := range l.Size() {
		flip(t, disk, l.active().file.name(), position)
		if scan() == nil {
			t.Errorf("a flipped bit in byte %d goes unnoticed", position)
		}
		flip(t, disk, l.active().file.name(), position)
	}
}
