package deploy

import (
	"fmt"
	"regexp"
)

// A serde.Windowed key encodes only the window's start. If one topic held windows of two sizes, a reader would mistake an old
// result for 14:00 to 15:00 for a new one that covers 14:00 to 14:01, and would get no decoding error. So an app remembers
// the size for every topic that it has ever written, and only an empty topic can change its size.

// anySize stands for keys that encode both of a window's bounds. Readers can't tell them from serde.Windowed keys either.
const anySize = "any size"

// These expressions match serde names, such as "windowed(string,1h0m0s)". serde.Calendar and serde.Session share a name.
var (
	encodesStart  = regexp.MustCompile(`^windowed\(.*,([^,]+)\)$`)
	encodesBounds = regexp.MustCompile(`^session\(`)
)

// windowSizeOf returns the window size in an output's keys, such as "1h0m0s" or anySize. It returns "" if the keys have
// no windows, or if output is nil.
func windowSizeOf(output *ManifestTopic) string {
	if output == nil {
		return ""
	}
	if match := encodesStart.FindStringSubmatch(output.Key); match != nil {
		return match[1]
	}
	if encodesBounds.MatchString(output.Key) {
		return anySize
	}
	return ""
}

// resizedOutputs refuses to write windows to a topic that holds windows of another size.
func (c *comparison) resizedOutputs() {
	for _, t := range c.new.Topics {
		oldSize := c.old.entry("topic " + t.Topic).Window
		newSize := windowSizeOf(&t)
		if t.Role != "sink" || oldSize == "" || newSize == "" || oldSize == newSize {
			continue
		}
		what := fmt.Sprintf("topic %s holds keys for windows of %s, which its readers couldn't tell from keys for windows of %s", t.Topic, oldSize, newSize)
		d := c.refuse(t.Operator, what, newOutput(t.Operator, "to allow later resizes, use serde.Calendar for the new topic's keys"))
		d.leftovers = allRecordsOf(t.Operator, t.Topic)
	}
}
