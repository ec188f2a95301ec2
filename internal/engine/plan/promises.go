package plan

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// Promises has the watermarks that a task commits for the topics that it writes, one for each topic of a sink with [Sink.Feeds].
// A topic is known by a checksum of its name, so that the text stays valid when a deploy adds or removes sinks:
//
//	| checksum (6 characters) | Watermark.Text | , | ... |
type Promises string

func promiseKey(topic string) string {
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(topic))))
}

// With returns the promises and one more. topic is a full name.
func (p Promises) With(topic string, w Watermark) Promises {
	if p != "" {
		p += ","
	}
	return p + Promises(promiseKey(topic)+w.Text())
}

// For returns the watermark of a topic. It reports false if there is none, and the result then promises nothing.
func (p Promises) For(topic string) (Watermark, bool) {
	key := promiseKey(topic)
	for promise := range strings.SplitSeq(string(p), ",") {
		if text, found := strings.CutPrefix(promise, key); found {
			return ParseWatermark(text), true
		}
	}
	return Watermark{Time: NoTime}, false
}

// Text returns varints in base64: four times the time, plus 1 if the watermark is busy and 2 if it expects records. The distance of
// its Due follows if it has one.
func (w Watermark) Text() string {
	n := 4 * w.Time
	if w.Busy {
		n |= 1
	}
	if w.Expects {
		n |= 2
	}
	b := binary.AppendVarint(nil, n)
	if w.Due != 0 {
		b = binary.AppendVarint(b, w.Due-w.Time)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// ParseWatermark is the reverse of [Watermark.Text]. Any other text promises nothing.
func ParseWatermark(text string) Watermark {
	b, err := base64.RawURLEncoding.DecodeString(text)
	n, size := binary.Varint(b)
	if err != nil || size <= 0 {
		return Watermark{Time: NoTime}
	}
	w := Watermark{Time: max(NoTime, n>>2), Busy: n&1 != 0, Expects: n&2 != 0}
	if distance, size := binary.Varint(b[size:]); size > 0 {
		w.Due = max(0, w.Time+distance)
	}
	return w
}
