// Package sketch provides compact, approximate summaries of any number of values: [Quantiles], [Distinct] and [TopK].
// Use them as fields in your own aggregate type, which you can store with serde.JSON:
//
//	type Stats struct {
//		Millis sketch.Quantiles
//		Users  sketch.Distinct
//	}
//
//	func (s Stats) Add(r Request) Stats {
//		s.Millis.Add(r.Millis)
//		s.Users.Add(r.User)
//		return s
//	}
//
// The zero value of each sketch is empty and ready to use. Merged combines two sketches without weakening the error
// bound, which is useful for topology.Merger or for rolling minutes up into hours.
//
// A copy of a sketch shares memory with the original, so once you add to one, don't use the other. Sketches are not
// safe for concurrent use.
package sketch

import (
	"encoding/base64"
	"fmt"
)

func toText(encoded []byte) []byte { return base64.StdEncoding.AppendEncode(nil, encoded) }

// fromText decodes base64 text and passes the bytes to decode. It does nothing for "", which represents an empty
// sketch.
func fromText(kind string, text []byte, decode func([]byte) error) error {
	encoded, err := base64.StdEncoding.AppendDecode(nil, text)
	if err == nil && len(encoded) > 0 {
		err = decode(encoded)
	}
	if err != nil {
		return fmt.Errorf("sketch: invalid %s: %w", kind, err)
	}
	return nil
}
