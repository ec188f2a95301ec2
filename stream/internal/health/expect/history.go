package expect

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
)

// suspect is a field that the recent values lack, together with an unknown member that may have replaced it.
type suspect struct {
	of          *shape.Object
	field       int // an index into of.Members
	replacement string
}

// history is what a topic's earlier values say about a suspect.
//
// Suppose that the last 500 orders lack "coupon" and have "status". If earlier orders had a coupon now and then, the field is
// just rare. But if they always had one until "status" appeared, it was renamed.
type history struct {
	// eventTypes holds the event types of the recent objects that contain the replacement. hasOtherTypes is set if the
	// topic has other types too.
	eventTypes    map[string]bool
	hasOtherTypes bool
	// hadField is set if any object had the field, and hadBoth if one also had the replacement.
	hadField, hadBoth bool
	// stretches holds each partition's current run of objects that lack the replacement.
	stretches map[int]stretch
	// replaced is set if a long run of objects mostly had the field, and then the replacement appeared.
	replaced bool
	// beginnings counts the objects that precede the replacement's first appearance, summed over all partitions. returned
	// is set if the field was seen again after that point.
	beginnings stretch
	returned   bool
}

// stretch counts a partition's consecutive objects without the replacement, among those of the suspect's event types.
type stretch struct {
	objects, withField int
	followsReplacement bool
}

// usuallyHasField tolerates one object in five without the field, because some producers leave out zeros.
func (s stretch) usuallyHasField() bool { return s.withField > 0 && 5*s.withField >= 4*s.objects }

func (h *history) noteField(s suspect, o object) {
	if o.known[s.field] {
		h.hadField = true
		h.hadBoth = h.hadBoth || o.hasUnknown(s.replacement)
	}
}

// add takes a partition's next object.
func (h *history) add(s suspect, partition int, o object) {
	hasField := o.known[s.field]
	hasReplacement := o.hasUnknown(s.replacement)
	h.noteField(s, o)
	if !h.eventTypes[o.eventType] {
		h.hasOtherTypes = true
		return
	}
	current := h.stretches[partition]
	if hasReplacement {
		if current.objects >= plan.FewestRecords && current.usuallyHasField() {
			h.replaced = true
		}
		h.stretches[partition] = stretch{followsReplacement: true}
		return
	}
	h.stretches[partition] = current.with(hasField)
	if !current.followsReplacement {
		h.beginnings = h.beginnings.with(hasField)
	} else if hasField {
		h.returned = true
	}
}

func (s stretch) with(hasField bool) stretch {
	s.objects++
	if hasField {
		s.withField++
	}
	return s
}

// showsRename reports whether most objects had the field until the replacement appeared. If the field was never seen
// again, a few earlier objects are enough evidence.
func (h *history) showsRename() bool {
	isClean := !h.returned && !h.hadBoth
	isConclusive := isClean || h.beginnings.objects >= plan.FewestRecords
	return h.replaced || (isConclusive && h.beginnings.usuallyHasField())
}

// isCertain reports whether a confirmed suspect has no innocent explanation. Either the replacement is another
// spelling of the field, or every record had the field until the replacement took over for good.
func (h *history) isCertain(s suspect) bool {
	if isSameWord(s.of.Members[s.field].Name, s.replacement) {
		return true
	}
	alwaysHadField := h.beginnings.objects >= plan.FewestRecords && h.beginnings.withField == h.beginnings.objects
	return alwaysHadField && !h.returned
}

// confirms reports whether a suspect should be reported, given the recent objects.
func (h *history) confirms(s suspect, recent []object) bool {
	switch {
	case h.showsRename():
		return true
	case isMisspelling(s.of.Members[s.field].Name, s.replacement):
		return !h.hadBoth
	}
	// Report a field that has never occurred, unless it could belong to a rare event type that we haven't seen.
	return !h.hadField && !h.hasOtherTypes && !mayHaveSeveralShapes(recent)
}
