// Package tagged reads the tagged fields (KIP-482) that Leat adds to Kafka's messages and records.
package tagged

import "github.com/twmb/franz-go/pkg/kmsg"

// Get returns the value of a field, and whether the field is there.
func Get(tags *kmsg.Tags, tag uint32) (value []byte, ok bool) {
	tags.Each(func(found uint32, data []byte) {
		if found == tag {
			value, ok = data, true
		}
	})
	return value, ok
}

// Has reports whether a field is there.
func Has(tags *kmsg.Tags, tag uint32) bool {
	_, ok := Get(tags, tag)
	return ok
}
