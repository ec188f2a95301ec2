package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math"
	"slices"
)

// header describes a round of the journal. A file is a sequence of rounds, each at a multiple of blockSize.
// A file that is used again keeps the rest of its old rounds after the new ones. All numbers are big-endian:
//
//	header:
//	  magic          8 bytes "LEATROUN"
//	  id             uint64
//	  sequence       uint64
//	  oldest         uint64
//	  file           uint32
//	  length         uint32
//	  position       uint32
//	  start          uint32
//	  size           uint32, bytes of the header
//	  entries, each:
//	    topic id     16 bytes
//	    generation   uint32
//	    base offset  int64
//	    position     int64
//	    end          int64
//	    size         uint32
//	    CRC-32C      uint32 of the batches
//	    name         uint16 length, and the bytes
//	  CRC-32C        uint32 of the header before it
//	the header of the round before, again
//	the batches of all entries
type header struct {
	// id is the time at which the directory was opened, in nanoseconds, and is the same in all rounds. Clients can't
	// guess it, so they can't produce a record that passes for a header.
	id       uint64
	sequence uint64 // increases by one with each round
	oldest   uint64 // the rounds before this one are obsolete
	file     int    // index in journalNames
	length   int64  // a lower bound on that file's length
	position int64  // where the round starts in that file
	start    int64  // where the batches start within the round
	entries  []journaled
}

// journaled is a journal entry as stored on disk. It describes one log's new batches.
type journaled struct {
	log        string // the name of its directory
	topic      [16]byte
	generation uint32 // the log's generation
	base       int64  // the segment's base offset
	position   int64  // where the batches start in the segment, or the forgotten constant
	end        int64  // offset after the last record
	size       int64  // bytes of the batches
	sum        uint32

	// These are set when the journal is read.
	sequence uint64 // the round's sequence number
	batches  []byte // as read from disk, possibly damaged
}

// forgotten is a special position. An entry that has it cancels all earlier entries for the same log.
const forgotten = -1

const (
	headerName  = 24 // bytes of magic, id and sequence
	headerFixed = 52 // bytes before the entries
	headerSum   = 4
	entryFixed  = 54 // bytes before the name
	// maxHeader is enough for 800 entries with maximum-length names, or about 3,000 with typical names.
	maxHeader = 256 << 10
)

var journalMagic = []byte("LEATROUN")

func entrySize(log string) int { return entryFixed + len(log) }

// appendTo encodes the fields before the entries. Call sealHeader after the last entry.
func (h *header) appendTo(b []byte) []byte {
	b = append(b, journalMagic...)
	b = binary.BigEndian.AppendUint64(b, h.id)
	b = binary.BigEndian.AppendUint64(b, h.sequence)
	b = binary.BigEndian.AppendUint64(b, h.oldest)
	b = binary.BigEndian.AppendUint32(b, uint32(h.file))
	b = binary.BigEndian.AppendUint32(b, uint32(h.length))
	b = binary.BigEndian.AppendUint32(b, uint32(h.position))
	b = binary.BigEndian.AppendUint32(b, uint32(h.start))
	return append(b, 0, 0, 0, 0)
}

func (e *journaled) appendTo(b []byte) []byte {
	b = append(b, e.topic[:]...)
	b = binary.BigEndian.AppendUint32(b, e.generation)
	b = binary.BigEndian.AppendUint64(b, uint64(e.base))
	b = binary.BigEndian.AppendUint64(b, uint64(e.position))
	b = binary.BigEndian.AppendUint64(b, uint64(e.end))
	b = binary.BigEndian.AppendUint32(b, uint32(e.size))
	b = binary.BigEndian.AppendUint32(b, e.sum)
	b = binary.BigEndian.AppendUint16(b, uint16(len(e.log)))
	return append(b, e.log...)
}

// sealHeader adds the size and the checksum to a header.
func sealHeader(b []byte) []byte {
	binary.BigEndian.PutUint32(b[headerFixed-4:], uint32(len(b)+headerSum))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeHeader decodes the header at the start of data. It returns a size of 0 if the header is invalid.
func decodeHeader(data []byte) (h header, size int) {
	if len(data) < headerFixed || !bytes.HasPrefix(data, journalMagic) {
		return h, 0
	}
	u32 := func(b []byte) int64 { return int64(binary.BigEndian.Uint32(b)) }
	u64 := binary.BigEndian.Uint64
	size = int(min(u32(data[headerFixed-4:]), maxHeader))
	if size < headerFixed+headerSum || size > len(data) || u32(data[32:]) >= int64(len(journalNames)) ||
		int64(crc32.Checksum(data[:size-headerSum], castagnoli)) != u32(data[size-headerSum:]) {
		return h, 0
	}
	h = header{id: u64(data[8:]), sequence: u64(data[16:]), oldest: u64(data[24:]), file: int(u32(data[32:])),
		length: u32(data[36:]), position: u32(data[40:]), start: u32(data[44:])}
	for b := data[headerFixed : size-headerSum]; len(b) > 0; {
		if len(b) < entryFixed {
			return header{}, 0
		}
		next := entryFixed + int(binary.BigEndian.Uint16(b[entryFixed-2:]))
		if next > len(b) || u32(b[44:]) > journaledBytes {
			return header{}, 0
		}
		h.entries = append(h.entries, journaled{log: string(b[entryFixed:next]), topic: [16]byte(b), generation: uint32(u32(b[16:])),
			base: int64(u64(b[20:])), position: int64(u64(b[28:])), end: int64(u64(b[36:])), size: u32(b[44:]), sum: uint32(u32(b[48:])),
			sequence: h.sequence})
		b = b[next:]
	}
	return h, size
}

// matches reports whether batches has the size and checksum recorded in the entry.
func (e *journaled) matches(batches []byte) bool {
	return int64(len(batches)) == e.size && crc32.Checksum(batches, castagnoli) == e.sum
}

// journalFiles holds the contents of both journal files after a crash. A missing file is nil.
type journalFiles [2][]byte

// from returns a file's contents, starting at position.
func (f journalFiles) from(file int, position int64) []byte {
	return f[file][min(position, int64(len(f[file]))):]
}

// journalContent is everything that could be recovered from the journal, excluding obsolete rounds.
type journalContent struct {
	entries []journaled // in the order of their rounds
	// last is the sequence number of the last round that was started. A crash can't have torn any other round.
	last uint64
	// lastUnknown is true if the last round's header is invalid, in which case any log may have had records in it.
	lastUnknown bool
	// unknown is the sequence number of the newest round, other than the last, whose header is lost. It is 0 if there is
	// none, and math.MaxUint64 if rounds are missing from the end of the journal.
	unknown uint64
	// damaged is true if any part of the journal is invalid, even if no records were lost.
	damaged bool
}

// decodeJournal reads as much of a journal as possible. It does not stop at an invalid round.
func decodeJournal(files journalFiles) (c journalContent) {
	rounds := findRounds(files)
	if len(rounds) == 0 {
		return withoutRounds(files)
	}
	newest := &rounds[len(rounds)-1]
	next := newest.oldest
	end := int64(0)
	cut := false
	for i := range rounds {
		h := &rounds[i]
		if h.sequence != next {
			c.unknown = h.sequence - 1
		}
		next, end = h.sequence+1, h.position+h.start
		if _, size := decodeHeader(files.from(h.file, h.position)); size == 0 {
			c.damaged = true // the original header is invalid, so h came from the next round's copy
		}
		for _, e := range h.entries {
			e.batches = files.from(h.file, end)
			e.batches = e.batches[:min(e.size, int64(len(e.batches)))]
			end += e.size
			c.damaged = c.damaged || !e.matches(e.batches)
			c.entries = append(c.entries, e)
		}
		// Check whether the file has been cut short. Ignore the newest header: the file length that it records only becomes
		// durable when its round does.
		cut = cut || (h != newest && h.file == newest.file && int64(len(files[h.file])) < h.length)
	}
	c.last = newest.sequence
	// Check whether a file has been lost. File 0 is always created first, and file 1 must exist once any round is
	// obsolete.
	removed := files[0] == nil || (files[1] == nil && newest.oldest > 1)
	switch later := laterRounds(files, rounds, roundUp(end)); {
	case later > 1 || cut || removed:
		c.last = math.MaxUint64
		c.unknown = math.MaxUint64
	case later == 1:
		c.last++
		c.lastUnknown = true
	}
	c.damaged = c.damaged || c.unknown > 0 || c.lastUnknown
	return c
}

// findRounds returns the valid headers of the rounds that are not obsolete, sorted by sequence.
func findRounds(files journalFiles) []header {
	found := map[uint64]header{}
	var id, newest uint64
	// The first valid header determines the journal's ID. Start with the first block of each file, because client data
	// can never appear there.
	for at := int64(0); at < int64(max(len(files[0]), len(files[1]))); at += blockSize {
		for file := range files {
			data := files.from(file, at)
			h, size := decodeHeader(data)
			otherJournal := len(found) > 0 && h.id != id
			if size == 0 || h.file != file || h.position != at || otherJournal {
				continue
			}
			id, newest = h.id, max(newest, h.sequence)
			// A write that failed on a full disk can leave behind a header with the same sequence number as the other file's
			// first round. Keep the real one, which is found first.
			if _, have := found[h.sequence]; !have {
				found[h.sequence] = h
			}
			if before, size := decodeHeader(data[size:]); size > 0 && before.sequence+1 == h.sequence {
				found[before.sequence] = before
			}
		}
	}
	oldest := found[newest].oldest
	maps.DeleteFunc(found, func(sequence uint64, _ header) bool { return sequence < oldest })
	return slices.SortedFunc(maps.Values(found), func(a, b header) int { return cmp.Compare(a.sequence, b.sequence) })
}

// laterRounds counts the damaged headers that belong to rounds newer than the known ones. end is the position after
// the last known round. At the positions where the next round could start, even a fragment of a header counts.
func laterRounds(files journalFiles, known []header, end int64) (count int) {
	type filePosition struct {
		file     int
		position int64
	}
	taken := map[filePosition]bool{}
	for i := range known {
		taken[filePosition{known[i].file, known[i].position}] = true
	}
	newest := &known[len(known)-1]
	name := newest.appendTo(nil)[:headerName] // the next round contains a copy of these bytes
	for file, data := range files {
		for at := int64(0); at+headerName <= int64(len(data)); at += blockSize {
			if _, size := decodeHeader(data[at:]); size > 0 || taken[filePosition{file, at}] {
				continue
			}
			block := data[at:min(at+blockSize, int64(len(data)))]
			magic := bytes.HasPrefix(block, journalMagic)
			id := binary.BigEndian.Uint64(block[8:]) == newest.id
			next := (file == newest.file && at == end) || (file != newest.file && at == 0)
			looksLikeNextRound := next && (magic || id || bytes.Contains(block, name))
			hasLaterSequence := magic && id && binary.BigEndian.Uint64(block[16:]) > newest.sequence
			if looksLikeNextRound || hasLaterSequence {
				count++
			}
		}
	}
	return count
}

// withoutRounds assesses a journal that has no valid header at all. New files contain only zeros, so any other bytes
// were written by rounds. If the first round alone can't account for them, the loss is more than a torn write.
func withoutRounds(files journalFiles) journalContent {
	first, second := bytes.TrimRight(files[0], "\x00"), bytes.TrimRight(files[1], "\x00")
	more := (len(first) > 0 && len(second) > 0) || (files[0] == nil && files[1] != nil)
	if len(first) == 0 {
		first = second // the disk was too full for the first file
	}
	for at := blockSize; at < len(first); at += blockSize {
		more = more || at > maxHeader+roundBytes || bytes.HasPrefix(first[at:], journalMagic)
	}
	if more {
		return journalContent{last: math.MaxUint64, unknown: math.MaxUint64, damaged: true}
	}
	return journalContent{last: 1, lastUnknown: len(first) > 0, damaged: len(first) > 0}
}
