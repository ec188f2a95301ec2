package eventsource

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// place is a reader's position in a key's history: the last version that it has read completely, and the number of
// parts it has read of the next version.
type place struct {
	complete int64
	parts    int
}

func placeBefore(e Event) place { return place{complete: e.Version - 1, parts: max(0, e.Part-1)} }

func placeAfter(e Event) place {
	if e.Part == e.Parts {
		return place{complete: e.Version}
	}
	return place{complete: e.Version - 1, parts: e.Part}
}

func (p place) isAfter(other place) bool {
	return cmp.Or(cmp.Compare(p.complete, other.complete), cmp.Compare(p.parts, other.parts)) > 0
}

// String formats p as a server-sent event ID, such as "7" or "6.2".
func (p place) String() string {
	if p.parts == 0 {
		return strconv.FormatInt(p.complete, 10)
	}
	return fmt.Sprintf("%d.%d", p.complete, p.parts)
}

func parsePlace(id string) (place, error) {
	before, after, _ := strings.Cut(id, ".")
	complete, versionErr := strconv.ParseUint(before, 10, 63)
	parts, partsErr := strconv.ParseUint(cmp.Or(after, "0"), 10, 31)
	if versionErr != nil || partsErr != nil {
		return place{}, errors.New("Last-Event-ID and after must be a version, or the id of an event in the stream")
	}
	return place{complete: int64(complete), parts: int(parts)}, nil
}
