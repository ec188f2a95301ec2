package symptom

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/shape"
)

// ExpectedFields watches whether the JSON values of a source still have the fields that its type reads.
//
// If a producer renames "amount" to "cents", the decoder leaves the amount zero. Every record still gets through, and all sums are wrong. So
// each field is a [Passage], which a sample passes if it has the field. It is missing if nearly all samples had it, and now none has.
//
// Two changes are planned, and no symptom. A field that the type declares as optional may end at any time, unless it looks renamed. And if another
// field of the type has appeared meanwhile, the program was prepared for the new format.
type ExpectedFields struct {
	fields []expectedField
}

type expectedField struct {
	shape.Path
	passage Passage
	// first is the time of the first sample that had the field. fresh counts the samples since the last call of Observe.
	first time.Time
	fresh Flow
	// run is the number of the latest samples that have all had the field.
	run int
}

// NewExpectedFields returns the ExpectedFields for the fields of a type.
func NewExpectedFields(paths []shape.Path, patience time.Duration) *ExpectedFields {
	e := &ExpectedFields{}
	for _, p := range paths {
		e.fields = append(e.fields, expectedField{Path: p, passage: Passage{patience: patience}})
	}
	return e
}

// Add takes the names of the fields of a sample.
func (e *ExpectedFields) Add(now time.Time, names []string) {
	for i := range e.fields {
		f := &e.fields[i]
		f.fresh.In++
		if !slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, f.Name) }) {
			f.run = 0
			continue
		}
		f.fresh.Out++
		f.run++
		if f.first.IsZero() {
			f.first = now
		}
	}
}

// Observe describes the fields that are missing, or returns "". change is the last one in the topic, and can be zero.
func (e *ExpectedFields) Observe(now time.Time, change Change) (why string) {
	var missing []string
	var renamed string
	for i := range e.fields {
		f := &e.fields[i]
		samples, _ := f.passage.Observe(now, f.fresh, change)
		f.fresh = Flow{}
		switch p := &f.passage; {
		case samples == 0, !nearlyAll(p.passed, p.got), f.Optional && p.reason == "", e.replaced(f):
		case len(missing) > 0 && strings.HasPrefix(f.Name, missing[len(missing)-1]+"/"): // the object around it is missing
		default:
			missing = append(missing, f.Name)
			renamed = max(renamed, p.reason)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	why = fmt.Sprintf("its type reads %s, and gets the zero value", strings.Join(missing, ", "))
	if renamed != "" {
		why += "; " + renamed
	}
	return why
}

// replaced reports whether the samples now have a field that has appeared later than f. That can be long before f has ended, because
// producers are deployed one after the other, or write both fields for a while.
func (e *ExpectedFields) replaced(f *expectedField) bool {
	return slices.ContainsFunc(e.fields, func(other expectedField) bool {
		return other.first.After(f.first) && other.run >= missedResults/2
	})
}
