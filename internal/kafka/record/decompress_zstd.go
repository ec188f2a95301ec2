package record

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// A zstd frame header (RFC 8878) says little about how much memory the frame really needs. The Java client and
// librdkafka declare no content size, and at level 22 they declare a 128 MiB window for a 100-byte batch. An attacker
// can declare anything. Yet the zstd library allocates the declared size, and rejects windows above its memory limit.
//
// So we substitute our own header. It declares no content size, and its window is no larger than the room we allow
// for the output. This is safe, because output that fits can't contain a longer back-reference. If the output doesn't
// fit, we retry with four times the room.

const (
	// maxZstdBlock is the largest decompressed size of a block.
	maxZstdBlock = 128 << 10
	// zstdSlack is the extra buffer capacity needed beyond the output limit. The library checks the limit only after
	// decoding a block, so it can overshoot by one block.
	zstdSlack = maxZstdBlock + 1<<10

	firstRoom zstdWindow = 10 << 3 // the output limit for the first attempt: 1 MiB
	fourTimes zstdWindow = 2 << 3  // adding this quadruples a window
)

// zstdWindow is a size encoded like zstd's Window_Descriptor byte: a five-bit exponent followed by a three-bit
// mantissa.
type zstdWindow int

func (w zstdWindow) bytes() uint64 { return uint64(8+w&7) << (7 + w>>3) }

// windowFor returns the smallest window of at least n bytes.
func windowFor(n uint64) (w zstdWindow) {
	for w < 0xf8 && (w+8).bytes() <= n {
		w += 8
	}
	for w < 0xff && w.bytes() < n {
		w++
	}
	return w
}

// zstdFrame is a frame whose blocks are complete.
type zstdFrame struct {
	zstd.Header
	body []byte // the blocks and the checksum
	most uint64 // upper bound on the decompressed size
}

// parseZstdFrame splits the first frame off src. It reads only the headers of the frame and of its blocks.
func parseZstdFrame(src []byte) (f zstdFrame, rest []byte, err error) {
	if err := f.Decode(src); err != nil {
		return f, nil, err
	}
	src = src[f.HeaderSize:]
	end := uint64(f.SkippableSize)
	for last := f.Skippable; !last; {
		if end+3 > uint64(len(src)) {
			return f, nil, io.ErrUnexpectedEOF
		}
		const repeatedByte, compressed = 1, 2
		header := uint64(src[end]) | uint64(src[end+1])<<8 | uint64(src[end+2])<<16
		stored, output := header>>3, header>>3
		switch header >> 1 & 3 {
		case repeatedByte:
			stored = 1
		case compressed:
			output = maxZstdBlock
		}
		last = header&1 != 0
		end = end + 3 + stored
		f.most += output
	}
	if f.HasCheckSum {
		end += 4
	}
	switch {
	case end > uint64(len(src)):
		return f, nil, io.ErrUnexpectedEOF
	case f.DictionaryID != 0:
		return f, nil, zstd.ErrUnknownDictionary
	case f.HasFCS && f.FrameContentSize > f.most:
		return f, nil, fmt.Errorf("the blocks of a frame cannot contain the %d bytes that it states", f.FrameContentSize)
	case f.HasFCS:
		f.most = f.FrameContentSize
	}
	f.body = src[:end]
	return f, src[end:], nil
}

// zstdDecoder decodes one frame at a time.
type zstdDecoder struct {
	library *zstd.Decoder
	room    zstdWindow // the memory limit of the library
	input   []byte     // the frame with our header
	output  []byte     // scratch space for the first attempt, so small batches don't need a large dst
}

var zstdDecoders = sync.Pool{New: func() any {
	// With concurrency 1, the library starts no goroutine.
	library, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
	if err != nil {
		panic("record: zstd options: " + err.Error())
	}
	return &zstdDecoder{library: library}
}}

func decompressZstd(dst, src []byte, limit int) (_ []byte, err error) {
	d := zstdDecoders.Get().(*zstdDecoder)
	defer func() {
		if cap(d.input) > 2*pooledBytes {
			d.input = nil
		}
		zstdDecoders.Put(d)
	}()
	for end := len(dst) + limit; len(src) > 0 && err == nil; {
		var f zstdFrame
		if f, src, err = parseZstdFrame(src); err == nil && !f.Skippable {
			dst, err = d.appendFrame(dst, &f, uint64(end-len(dst)))
		}
	}
	return dst, err
}

// appendFrame decompresses a frame and appends it to dst. It returns ErrTooLarge if the output exceeds limit bytes.
func (d *zstdDecoder) appendFrame(dst []byte, f *zstdFrame, limit uint64) ([]byte, error) {
	if f.HasFCS && f.FrameContentSize > limit {
		return dst, ErrTooLarge
	}
	enough := max(limit, firstRoom.bytes())
	needs := func(room zstdWindow) int { return int(min(room.bytes(), enough, f.most)) + zstdSlack }
	room, lastRoom := firstRoom, windowFor(enough)
	for room < lastRoom && needs(room+1) <= cap(dst)-len(dst) {
		room++
	}
	for ; ; room = min(room+fourTimes, lastRoom) {
		buffer := dst[len(dst):]
		if n := needs(room); n > cap(buffer) && room == firstRoom {
			d.output = slices.Grow(d.output, n)
			buffer = d.output
		} else if n > cap(buffer) {
			dst = slices.Grow(dst, n)
			buffer = dst[len(dst):]
		}
		out, err := d.decode(buffer, f, room)
		wrongSize := uint64(len(out)) > f.FrameContentSize || (err == nil && uint64(len(out)) < f.FrameContentSize)
		switch {
		case uint64(len(out)) > limit:
			return dst, ErrTooLarge
		case f.HasFCS && wrongSize:
			return dst, zstd.ErrFrameSizeMismatch
		case err == nil:
			return append(dst, out...), nil // no copy if out was decoded in place
		case !errors.Is(err, ErrTooLarge) || room == lastRoom:
			return dst, err
		}
	}
}

// decode writes the output of a frame to buffer. It returns ErrTooLarge if the output needs more room.
func (d *zstdDecoder) decode(buffer []byte, f *zstdFrame, room zstdWindow) ([]byte, error) {
	if d.room != room {
		if err := d.library.ResetWithOptions(nil, zstd.WithDecoderMaxMemory(room.bytes())); err != nil {
			return nil, err
		}
		d.room = room
	}
	window := windowFor(f.WindowSize)
	flags := byte(0)
	if f.SingleSegment {
		window = windowFor(f.FrameContentSize)
	}
	if f.HasCheckSum {
		flags = 1 << 2
	}
	d.input = append(append(d.input[:0], 0x28, 0xb5, 0x2f, 0xfd, flags, byte(min(window, room))), f.body...)
	out, err := d.library.DecodeAll(d.input, buffer)
	// A block that overflows the room may fail with a different error, because it can refer back beyond our reduced
	// window.
	failedAtEndOfRoom := err != nil && window > room && uint64(len(out))+maxZstdBlock > room.bytes()
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) || failedAtEndOfRoom {
		err = ErrTooLarge
	}
	return out, err
}
