package progressmeter

import (
	"errors"
	"hash/crc32"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// A report lists every partition, although few of them change from one report to the next. So most reports travel as deltas:
// they are compressed with the last whole report, the base, as the dictionary. A process that has missed the base can't read
// a delta, and waits for the next base.
const (
	baseInterval = progress.LagInterval
	// smallestBase is the size in bytes below which deltas would save next to nothing.
	smallestBase = 2 << 10
	// largestReport limits the memory for decoding a delta.
	largestReport = 16 << 20
)

// baseID identifies a base in its deltas. It is never 0, which would mean that there is no dictionary.
func baseID(base []byte) uint32 { return crc32.ChecksumIEEE(base) | 1 }

// deltaWriter turns encoded reports into records. The zero value is ready for use.
type deltaWriter struct {
	base   []byte
	baseAt time.Time
	// encoder is nil until the base has its first delta.
	encoder *zstd.Encoder
}

// record returns the key and value for the next report.
func (w *deltaWriter) record(report []byte, now time.Time) (key string, value []byte, err error) {
	if len(w.base) < smallestBase || now.Sub(w.baseAt) >= baseInterval {
		*w = deltaWriter{base: report, baseAt: now}
		return reportKey, report, nil
	}
	if w.encoder == nil {
		w.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderDictRaw(baseID(w.base), w.base),
			zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
		if err != nil {
			return "", nil, err
		}
	}
	return deltaKey, w.encoder.EncodeAll(report, nil), nil
}

// errOtherBase means that a delta refers to a full report that this process doesn't have. That is normal right after
// connecting, and while two programs are sending reports.
var errOtherBase = errors.New("the delta's base has not arrived")

// applyDelta returns the encoded report that a delta stands for.
func applyDelta(base, delta []byte) ([]byte, error) {
	if base == nil {
		return nil, errOtherBase
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderDictRaw(baseID(base), base),
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(largestReport))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	report, err := decoder.DecodeAll(delta, nil)
	if errors.Is(err, zstd.ErrUnknownDictionary) {
		return nil, errOtherBase
	}
	return report, err
}
