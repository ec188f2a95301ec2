package symptom

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
)

const (
	// year is one year in milliseconds. An event time below it is suspicious: Unix seconds that are misread as
	// milliseconds fall in January 1970.
	year = 365 * 24 * 3600 * 1000
	// A single wrong time is just a bad record. A partition's times become implausible when the wrong ones outnumber the
	// rest by enoughDoubts, or when its first fewDoubts records are all wrong.
	fewDoubts    = 3
	enoughDoubts = 10
	mostDoubts   = 100
)

// Times compares the event times of a partition with the timestamps of its records. It needs no clock, so old records are as plausible
// as new ones.
type Times struct {
	// Guards say how far an event time may be ahead of its record's timestamp and still close windows.
	Guards plan.Guards

	records                int64
	doubts                 int64
	doubted, doubtedRecord int64 // the event time and the timestamp of the last implausible record
	reached, reachedBy     int64 // see Reached
}

// Reach notes that the record at offset has advanced the partition time.
func (t *Times) Reach(time, offset int64) {
	t.reached = time
	t.reachedBy = offset
}

// Reached returns the time and offset of the record that last advanced the partition time. If that time is in the
// future, the following records will be late.
func (t *Times) Reached() (time, offset int64) { return t.reached, t.reachedBy }

// Add adds a record.
func (t *Times) Add(eventTime, timestamp int64) {
	t.records++
	if eventTime != timestamp || t.doubts > 0 {
		t.compare(eventTime, timestamp)
	}
}

func (t *Times) compare(eventTime, timestamp int64) {
	nearUnixEpoch := eventTime < year && timestamp > 30*year
	if nearUnixEpoch || t.Guards.IsAhead(eventTime, timestamp) {
		t.doubts = min(t.doubts+1, mostDoubts)
		t.doubted = eventTime
		t.doubtedRecord = timestamp
	} else if t.doubts > 0 {
		t.doubts--
	}
}

// Implausible describes what is wrong with most of the recent times, or returns "".
func (t *Times) Implausible() string {
	if t.doubts < min(enoughDoubts, max(fewDoubts, t.records)) {
		return ""
	}
	guess := "that is later than TimeGuards allows, so it closes no windows: check the time zone and the clock of the producer"
	switch {
	case t.doubted > t.doubtedRecord:
	case t.doubted*1000 > 30*year:
		guess = "it looks like seconds that are read as milliseconds"
	default:
		guess = "its field may be missing"
	}
	return fmt.Sprintf("a record with the timestamp %s has the event time %s; %s", plan.TimeText(t.doubtedRecord), plan.TimeText(t.doubted), guess)
}
