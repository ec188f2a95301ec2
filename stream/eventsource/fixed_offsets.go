package eventsource

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"sync"
	"time"
)

// fixedOffsets makes a time decode in the same way on every machine.
//
// By default, Go decodes 09:00+01:00 into time.Local if the machine's zone has that offset. Adding a month would then
// follow daylight saving time on a laptop in Berlin, but not in a container, and the same events would have two folds.
var fixedOffsets = jsonv2.WithUnmarshalers(jsonv2.UnmarshalFunc(func(data []byte, t *time.Time) error {
	if err := t.UnmarshalJSON(data); err != nil {
		return err
	}
	_, offset := t.Zone()
	*t = t.In(zoneWithOffset(offset))
	return nil
}))

// These are the options for decoding the user's types.
var (
	withFixedOffsets         = jsonv2.JoinOptions(json.DefaultOptionsV1(), fixedOffsets)
	strictlyWithFixedOffsets = jsonv2.JoinOptions(strictly, fixedOffsets)
)

// zonesByOffset holds one location for each offset, so that == holds between a time and its decoded copy. JSON can
// express only a few thousand offsets.
var zonesByOffset sync.Map

func zoneWithOffset(seconds int) *time.Location {
	if seconds == 0 {
		return time.UTC
	}
	zone, _ := zonesByOffset.LoadOrStore(seconds, time.FixedZone("", seconds))
	return zone.(*time.Location)
}
