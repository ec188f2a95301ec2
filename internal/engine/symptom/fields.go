package symptom

import (
	"fmt"
	"slices"
	"time"
)

const (
	// enoughSamples is the number of samples that a field needs in a row to count as always there, or as gone.
	enoughSamples = 5
	// mostFields limits the names that are remembered. Values with more of them are maps, and say nothing.
	mostFields = 500
)

// Change is a change in the input of an app. It is not a problem by itself, but it explains why an operator has stopped at that time.
type Change struct {
	At   time.Time
	What string
}

// Fields watches samples of the values of a topic for a renamed field: one that all values used to have is gone, and one that none had
// has come. A field that is only gone proves nothing, because many producers leave out empty ones. The zero value is ready to use.
type Fields struct {
	// Last is the last such change, or zero.
	Last Change

	// Of the samples so far, each has had the fields in always, and some those in seen.
	samples      int
	always, seen []string
	// suspect is the change that the latest samples have shown, and confirmed their number.
	suspect   Change
	confirmed int
}

// Add takes the names of the fields of a value.
func (f *Fields) Add(now time.Time, topic string, names []string) {
	isGone := func(name string) bool { return !slices.Contains(names, name) }
	isNew := func(name string) bool { return !slices.Contains(f.seen, name) }
	gone, added := slices.IndexFunc(f.always, isGone), slices.IndexFunc(names, isNew)
	if f.samples >= enoughSamples && gone >= 0 && added >= 0 && len(f.seen) < mostFields {
		f.confirmed++
		if f.confirmed == 1 {
			f.suspect = Change{now, fmt.Sprintf("the values of topic %s have the field %.100q, and no longer %.100q", topic, names[added], f.always[gone])}
		}
		if f.confirmed == enoughSamples {
			*f = Fields{Last: f.suspect}
		}
		return
	}
	f.samples++
	if f.samples == 1 {
		f.always = slices.Clone(names)
	}
	f.always = slices.DeleteFunc(f.always, isGone)
	f.confirmed = 0
	for _, name := range names {
		if len(f.seen) < mostFields && isNew(name) {
			f.seen = append(f.seen, name)
		}
	}
}
