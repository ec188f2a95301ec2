package deploy

import (
	"fmt"

	"github.com/leatlog/leat/stream/internal/manifest"
)

// A serde.Windowed key encodes only the window's start. If one topic held windows of two sizes, a reader would mistake an old
// result for 14:00 to 15:00 for a new one that covers 14:00 to 14:01, and would get no decoding error. So an app remembers
// the size for every topic that it has ever written, and only an empty topic can change its size.

// resizedOutputs refuses to write windows to a topic that holds windows of another size.
func (c *comparison) resizedOutputs() {
	for _, t := range c.new.Topics {
		oldSize := c.old.Entry(manifest.TopicPlace(t.Topic)).Window
		newSize := manifest.WindowSizeOf(&t)
		if t.Role != manifest.Sink || oldSize == "" || newSize == "" || oldSize == newSize {
			continue
		}
		what := fmt.Sprintf("topic %s holds keys for windows of %s, which its readers couldn't tell from keys for windows of %s", t.Topic, oldSize, newSize)
		d := c.refuse(t.Operator, what, newOutput(t.Operator, "to allow later resizes, use serde.Calendar for the new topic's keys"))
		d.leftovers = allRecordsOf(t.Operator, t.Topic)
	}
}
