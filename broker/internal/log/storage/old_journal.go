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
	older, olderHasGap := decodeOldFile(files[0])
	newer, newerHasGap := decodeOldFile(files[1])
	if len(older) > 0 && len(newer) > 0 && older[0].sequence > newer[0].sequence {
		older, newer = newer, older
	}
	hasGap := olderHasGap || newerHasGap
	for i, round := range slices.Concat(older, newer) {
		hasGap = hasGap || (i > 0 && round.sequence != c.last+1)
		c.last = round.sequence
		c.entries = append(c.entries, round.entries...)
	}
	if hasGap {
		c.last = math.MaxUint64
		c.unknown = math.MaxUint64
	}
	c.damaged = hasGap || slices.ContainsFunc(c.entries, func(e journaled) bool { return !e.matches(e.batches) })
	return c
}

// decodeOldFile returns the consecutive rounds at the start of a file. hasGap is true if a later round follows somewhere. A
// round is only written once the previous one is durable, so the missing round can't be a torn write.
func decodeOldFile(data []byte) (rounds []oldRound, hasGap bool) {
	for at := int64(0); at < int64(len(data)); at += blockSize {
		round, ok := decodeOldRound(data[at:])
		switch {
		case !ok && at == 0: // the first block is cleared when a file's rounds become obsolete
			return nil, false
		case !ok:
		case at == 0 || round.sequence == rounds[len(rounds)-1].sequence+1:
			rounds = append(rounds, round)
			at += roundUp(round.size) - blockSize
		case round.sequence > rounds[len(rounds)-1].sequence:
			return rounds, true
		}
	}
	return rounds, false
}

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
