package symptom

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/plan"
)

const (
	// year is in milliseconds. Seconds since the epoch that are read as milliseconds lie in January 1970.
	year = 365 * 24 * 3600 * 1000
	// A single wrong time is a bad record. The times of a partition are implausible once the wrong ones outnumber the others by enoughDoubts,
	// or if its first fewDoubts are all wrong.
	fewDoubts    = 3
	enoughDoubts = 10
	mostDoubts   = 100
)

// Times compares the event times of a partition with the timestamps of its records. It needs no clock, so old records are as plausible
// as new ones.
type Times struct {
	// AheadMS is the lead over its timestamp from which a time closes no windows, or 0.
	AheadMS int64

	records                int64
	doubts                 int64
	doubted, doubtedRecord int64 // the event time and the timestamp of the last implausible record
	reached, reachedBy     int64 // see Reached
}

// Reach notes that the record at an offset has moved the time of the partition.
func (t *Times) Reach(time, offset int64) {
	t.reached = time
	t.reachedBy = offset
}

// Reached returns the arguments of the last call of Reach. If that record is from the future, it makes the next ones late.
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
	tooFarAhead := t.AheadMS > 0 && timestamp >= 0 && eventTime-timestamp > t.AheadMS
	if nearUnixEpoch || tooFarAhead {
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
