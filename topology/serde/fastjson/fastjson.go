// Package fastjson is a JSON serde that decodes more than twice as fast as [serde.JSON]. Decoding JSON is most of the work of
// a simple job, so use it for the topics that carry many events:
//
//	var clicks = topology.NewTopic("clicks", serde.String, fastjson.Serde[Click]())
//
// It decodes with github.com/goccy/go-json, which adds about 3 MB to a program. It is not the default, because that library does not
// agree with encoding/json on all input, see [Serde].
package fastjson

import (
	goccy "github.com/goccy/go-json"

	"github.com/leatlog/leat/topology/serde"
)

// Serde returns a serde that has the name of [serde.JSON] and writes the same bytes. So a program can change from one to the other
// without a reset. It is safe for concurrent use.
//
// If the fast decoder rejects a record, encoding/json decides, so the errors are the same too. We know of one difference: if an
// object has the same array field three times, and one of them is empty, the result can have elements of an earlier one.
func Serde[T any]() serde.Serde[T] { return fast[T]{serde.JSON[T]()} }

type fast[T any] struct{ serde.Serde[T] }

func (s fast[T]) Decode(src []byte) (T, error) {
	var v T
	if !decode(src, &v) {
		return s.Serde.Decode(src)
	}
	return v, nil
}

// Check implements the method that [serde.Check] calls.
func (s fast[T]) Check() error { return serde.Check(s.Serde) }

// ForState returns the serde for stores and internal topics. That is another one if [serde.JSON] could change a value.
func (s fast[T]) ForState() any {
	if other := s.Serde.(interface{ ForState() any }).ForState(); other != any(s.Serde) {
		return other
	}
	return s
}

// decode reports whether the fast decoder has accepted src.
func decode(src []byte, to any) bool { return goccy.Unmarshal(src, to) == nil }
