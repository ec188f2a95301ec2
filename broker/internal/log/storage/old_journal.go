package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"
)

// oldRound is a round in the journal of release afc7905. As today, a file is a sequence of rounds at multiples of blockSize,
// and a reused file keeps its previous rounds after the new ones. All numbers are big-endian:
//
//	magic           8 bytes "LEATROUN"
//	sequence        uint64, one more than that of the round before
//	size            uint32, bytes of the round without its padding
//	header size     uint32, bytes up to and including the header's CRC
//	entries, each:
//	  base offset   int64
//	  position      int64
//	  end           int64
//	  size          uint32
//	  CRC-32C       uint32 of the batches
//	  name          uint16 length, and the bytes
//	CRC-32C         uint32 of the header before it
//	the batches of all entries
type oldRound struct {
	sequence uint64
	size     int64
	entries  []journaled
}

const (
	oldHeaderFixed = 24 // bytes before the entries
	oldEntryFixed  = 34 // bytes before the name
	// sectorSize is the least that a disk writes atomically.
	sectorSize = 512
)

// RestoreOldJournal does for a journal of release afc7905 what [OpenDirectory] does for today's: it copies the records to
// their logs, and then removes the journal. The caller holds the directory's [Lock].
func RestoreOldJournal(env Env, root string) error {
	env.fill()
	d := &Directory{env: env, root: root}
	return d.restore(func(files journalFiles) (journalContent, error) {
		c := decodeOldJournal(files)
		for i := range c.entries { // the old entries name no topic
			e := &c.entries[i]
			topic, err := d.readTopicID(e.log)
			if err != nil && !errors.Is(err, errTopicID) {
				return c, err
			}
			e.topic = topic
		}
		return c, nil
	})
}

func decodeOldJournal(files journalFiles) (c journalContent) {
	older, newer := decodeOldFile(files[0]), decodeOldFile(files[1])
	if older.first() > newer.first() {
		older, newer = newer, older
	}
	if len(newer.rounds) == 0 {
		return withoutRounds(files)
	}
	hasGap := false
	for i, round := range slices.Concat(older.rounds, newer.rounds) {
		hasGap = hasGap || (i > 0 && round.sequence != c.last+1)
		c.last = round.sequence
		c.entries = append(c.entries, round.entries...)
	}
	// A round is only written once the previous one is durable, so a missing round that has a successor isn't a torn write.
	hasGap = hasGap || max(older.highest, newer.highest) > c.last

	// The next round would have followed the last one, or have begun the other file. Before that file was reused, its first
	// block was overwritten with zeros. A crash can tear either write, but any other invalid first block is damage.
	c.lastUnknown = startsOldRound(newer.next, c.last+1)
	if len(older.rounds) == 0 && !isZero(older.next) {
		isTorn := startsOldRound(older.next, c.last+1) || isZero(older.next[:min(len(older.next), sectorSize)])
		c.lastUnknown = c.lastUnknown || isTorn
		hasGap = hasGap || !isTorn
	}
	if c.lastUnknown {
		c.last++
	}
	if hasGap {
		c.last = math.MaxUint64
		c.unknown = math.MaxUint64
	}
	c.damaged = hasGap || c.lastUnknown || slices.ContainsFunc(c.entries, func(e journaled) bool { return !e.matches(e.batches) })
	return c
}

// oldFile is one of the two files of the old journal.
type oldFile struct {
	rounds  []oldRound // the consecutive rounds at its start
	next    []byte     // the block after them
	highest uint64     // the highest sequence number of any valid round in the file
}

// first returns the sequence number of the round at the start of the file, or 0 if there is none.
func (f oldFile) first() uint64 {
	if len(f.rounds) == 0 {
		return 0
	}
	return f.rounds[0].sequence
}

func decodeOldFile(data []byte) (f oldFile) {
	size, end := int64(len(data)), int64(0)
	for at := int64(0); at < size; {
		round, ok := decodeOldRound(data[at:])
		if !ok {
			at += blockSize
			continue
		}
		if at == end && (at == 0 || round.sequence == f.highest+1) {
			f.rounds = append(f.rounds, round)
			end += roundUp(round.size)
		}
		f.highest = max(f.highest, round.sequence)
		at += roundUp(round.size)
	}
	f.next = data[min(end, size):min(end+blockSize, size)]
	return f
}

// startsOldRound reports whether a block has the sequence number of a round, even if the rest of its header is invalid.
func startsOldRound(block []byte, sequence uint64) bool {
	return len(block) >= oldHeaderFixed && binary.BigEndian.Uint64(block[8:]) == sequence
}

func isZero(data []byte) bool { return len(bytes.TrimLeft(data, "\x00")) == 0 }

// decodeOldRound decodes the round at the start of data. ok is false if its header is invalid.
func decodeOldRound(data []byte) (round oldRound, ok bool) {
	if len(data) < oldHeaderFixed || !bytes.HasPrefix(data, journalMagic) {
		return oldRound{}, false
	}
	u32 := func(b []byte) int64 { return int64(binary.BigEndian.Uint32(b)) }
	u64 := binary.BigEndian.Uint64
	round = oldRound{sequence: u64(data[8:]), size: u32(data[16:])}
	headerSize := u32(data[20:])
	if headerSize < oldHeaderFixed+headerSum || round.size < headerSize || round.size > int64(len(data)) {
		return oldRound{}, false
	}
	header := data[:headerSize-headerSum]
	if int64(crc32.Checksum(header, castagnoli)) != u32(data[len(header):]) {
		return oldRound{}, false
	}
	batches := data[headerSize:round.size]
	for b := header[oldHeaderFixed:]; len(b) >= oldEntryFixed; {
		next := oldEntryFixed + int(binary.BigEndian.Uint16(b[oldEntryFixed-2:]))
		size := u32(b[24:])
		if next > len(b) || size > int64(len(batches)) {
			return oldRound{}, false
		}
		round.entries = append(round.entries, journaled{log: string(b[oldEntryFixed:next]), base: int64(u64(b)), position: int64(u64(b[8:])),
			end: int64(u64(b[16:])), size: size, sum: uint32(u32(b[28:])), sequence: round.sequence, batches: batches[:size]})
		b = b[next:]
		batches = batches[size:]
	}
	return round, true
}
