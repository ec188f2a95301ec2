package deploy

import (
	"fmt"
	"maps"
	"regexp"
)

// A serde.Windowed key encodes only the window's start. If one topic held windows of two sizes, a reader would mistake an old
// result for 14:00 to 15:00 for a new one that covers 14:00 to 14:01, and would get no decoding error. So an app remembers
// the size for every topic that it has ever written, and only an empty topic can change its size.

// WindowSizes maps each output topic that has windowed keys to its window size, such as "1h0m0s" or anySize.
type WindowSizes map[string]string

// anySize stands for keys that encode both of a window's bounds. Readers can't tell them from serde.Windowed keys either.
const anySize = "any size"

// These expressions match serde names, such as "windowed(string,1h0m0s)". serde.Calendar and serde.Session share a name.
var (
	encodesStart  = regexp.MustCompile(`^windowed\(.*,([^,]+)\)$`)
	encodesBounds = regexp.MustCompile(`^session\(`)
)

// windowSizesOf returns the window sizes of the outputs among some topics, or nil if there are none.
func windowSizesOf(topics []ManifestTopic) (sizes WindowSizes) {
	for _, t := range topics {
		if t.Role != "sink" {
			continue
		}
		if match := encodesStart.FindStringSubmatch(t.Key); match != nil {
			sizes = sizes.with(WindowSizes{t.Topic: match[1]})
		} else if encodesBounds.MatchString(t.Key) {
			sizes = sizes.with(WindowSizes{t.Topic: anySize})
		}
	}
	return sizes
}

// with merges two maps without modifying them. If a topic is in both, the newer size wins. The result may be
// one of the arguments, so don't modify it either.
func (s WindowSizes) with(newer WindowSizes) WindowSizes {
	if len(s) == 0 {
		return newer
	}
	merged := maps.Clone(s)
	maps.Copy(merged, newer)
	return merged
}

// resizedOutputs refuses to write windows to a topic that holds windows of another size.
func (c *comparison) resizedOutputs() {
	for _, t := range c.new.Topics {
		oldSize, wasWindowed := c.old.WindowSizes[t.Topic]
		newSize, isWindowed := c.new.WindowSizes[t.Topic]
		if t.Role != "sink" || !wasWindowed || !isWindowed || oldSize == newSize {
			continue
		}
		c.found = append(c.found, Difference{
			Class:    Incompatible,
			Operator: t.Operator,
			What: fmt.Sprintf("topic %s holds keys for windows of %s, which its readers couldn't tell from keys for windows of %s",
				t.Topic, oldSize, newSize),
			Do:        "write to a new topic; to allow later resizes, use serde.Calendar for the new topic's keys",
			leftovers: allRecordsOf(t.Operator, t.Topic),
		})
	}
}
