package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"
)

// oldJournalFile returns a file with rounds that have no entries, and fill one block each.
func oldJournalFile(sequences ...uint64) (data []byte) {
	const headerSize = oldHeaderFixed + headerSum
	for _, sequence := range sequences {
		round := binary.BigEndian.AppendUint64(slices.Clone(journalMagic), sequence)
		round = binary.BigEndian.AppendUint32(round, blockSize)
		round = binary.BigEndian.AppendUint32(round, headerSize)
		round = binary.BigEndian.AppendUint32(round, crc32.Checksum(round, castagnoli))
		data = slices.Concat(data, round, bytes.Repeat([]byte{'x'}, blockSize-headerSize))
	}
	return append(data, make([]byte, blockSize)...)
}

func TestOldJournalTellsDamageFromClearing(t *testing.T) {
	file := oldJournalFile
	flipped := func(block int, data []byte) []byte {
		data[block*blockSize+oldHeaderFixed] ^= 1
		return data
	}
	zeroed := func(n int, data []byte) []byte {
		clear(data[:n])
		return data
	}
	for name, test := range map[string]struct {
		files journalFiles
		want  string
	}{
		"no journal":                    {journalFiles{}, "intact"},
		"unused file":                   {journalFiles{file(11, 12), file()}, "intact"},
		"reused file":                   {journalFiles{file(15, 12), file(13, 14)}, "intact"},
		"cleared file":                  {journalFiles{zeroed(blockSize, file(11, 12)), file(13, 14)}, "intact"},
		"torn clearing":                 {journalFiles{zeroed(sectorSize, file(11, 12)), file(13, 14)}, "doubtful"},
		"torn round in a reused file":   {journalFiles{flipped(0, file(15, 12)), file(13, 14)}, "doubtful"},
		"torn last round":               {journalFiles{file(11, 12), flipped(1, file(13, 14))}, "doubtful"},
		"torn only round":               {journalFiles{flipped(0, file(11)), nil}, "doubtful"},
		"start of the only file":        {journalFiles{flipped(0, file(11, 12)), nil}, "lost"},
		"start of the older file":       {journalFiles{flipped(0, file(11, 12)), file(13, 14)}, "lost"},
		"start of the newer file":       {journalFiles{file(11, 12), flipped(0, file(13, 14))}, "lost"},
		"zeros start the newer file":    {journalFiles{file(11, 12), zeroed(blockSize, file(13, 14))}, "lost"},
		"zeros start the only file":     {journalFiles{zeroed(blockSize, file(11, 12)), nil}, "lost"},
		"last round of the older file":  {journalFiles{flipped(1, file(11, 12)), file(13, 14)}, "lost"},
		"inner round of the newer file": {journalFiles{file(11), flipped(1, file(12, 13, 14))}, "lost"},
	} {
		c := decodeOldJournal(test.files)
		got := "intact"
		if c.unknown > 0 {
			got = "lost"
		} else if c.lastUnknown {
			got = "doubtful"
		}
		if got != test.want || c.damaged != (test.want != "intact") {
			t.Errorf("%s: the journal is %s, want %s; damaged is %t", name, got, test.want, c.damaged)
		}
	}
}
