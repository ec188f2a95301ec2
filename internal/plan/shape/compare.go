package shape

import (
	"fmt"
	"slices"
	"strings"
)

// Change is a difference between two shapes. Even a compatible change can alter a value's encoding, which matters for
// keys.
type Change struct {
	// Text names the field, as in `field "stops.city" was removed or renamed`.
	Text string
	// Misreads is set if the new type would lose or misread a part of what the old one has written.
	Misreads bool
	// Field is the path of the field, such as "stops.city", if only one of the types has it.
	Field string
	// Check says how to detect whether a particular stored value would be misread.
	Check Check
}

// Check is a method for detecting a misread value. The methods are ordered from cheapest to impossible.
type Check int

const (
	// ByDecoding means that a strict decoder, which rejects unknown fields, fails on the value.
	ByDecoding Check = iota
	// ByEncoding means that decoding and re-encoding changes the value, as when null becomes zero or a number is rounded.
	ByEncoding
	// Never means that the error is undetectable, because the same bytes now mean something else or are encrypted.
	Never
)

// Compare returns the changes between the shape that wrote some values and the shape that will read them. If several
// fields use the same struct, its changes are reported only for the first field.
//
// Struct names are ignored, except for a struct that encodes itself and exports no fields, such as time.Time, whose
// name is all there is to compare. Set renamed to ignore those names too.
func Compare(old, new Shape, renamed bool) []Change {
	c := comparison{old: old, new: new, renamed: renamed, seen: map[[2]string]bool{}}
	if old.Type != "" && new.Type != "" {
		c.types("", old.Type, new.Type)
	}
	return c.found
}

type comparison struct {
	old, new Shape
	renamed  bool
	seen     map[[2]string]bool // struct pairs already compared, to stop recursion
	found    []Change
	// sealed is set within an encrypted value.
	sealed bool
}

func (c *comparison) add(misreads bool, path, format string, arguments ...any) {
	subject := "the type"
	if path != "" {
		subject = fmt.Sprintf("field %q", path)
	}
	c.found = append(c.found, Change{Text: subject + " " + fmt.Sprintf(format, arguments...), Misreads: misreads})
	if misreads && c.sealed {
		c.found[len(c.found)-1].Check = Never
	}
}

func (c *comparison) types(path, was, now string) {
	wasPrefix, wasBase := split(was)
	nowPrefix, nowBase := split(now)
	wasFields, wasStruct := c.old.Structs[wasBase]
	nowFields, nowStruct := c.new.Structs[nowBase]
	opaque := strings.HasSuffix(wasPrefix, custom) && len(wasFields) == 0
	nameCounts := !wasStruct || (opaque && !c.renamed)
	outer := c.sealed
	if strings.Contains(wasPrefix, sealed) {
		c.sealed = true
		defer func() { c.sealed = outer }()
	}
	switch pair := [2]string{wasBase, nowBase}; {
	case !addsPointers(wasPrefix, nowPrefix), wasStruct != nowStruct, nameCounts && wasBase != nowBase:
		c.add(true, path, "changed from %s to %s", was, now)
		change := &c.found[len(c.found)-1]
		containersDiffer := strings.ReplaceAll(wasPrefix, "*", "") != strings.ReplaceAll(nowPrefix, "*", "")
		basesDiffer := wasBase != nowBase && !(isNumber(wasBase) && isNumber(nowBase))
		if containersDiffer || basesDiffer {
			change.Check = Never
		}
		change.Check = max(change.Check, ByEncoding)
	case wasStruct && !c.seen[pair]:
		c.seen[pair] = true
		c.fields(path, wasFields, nowFields)
	}
}

func isNumber(t string) bool {
	return slices.Contains([]string{"int", "uint", "float"}, strings.TrimRight(t, "0123456789"))
}

// addsPointers reports whether two type prefixes are equal, apart from pointers added in now. Removing a pointer
// isn't safe, because null would decode as zero.
func addsPointers(was, now string) bool {
	for i := range len(now) {
		if was != "" && was[0] == now[i] {
			was = was[1:]
		} else if now[i] != '*' {
			return false
		}
	}
	return was == ""
}

func (c *comparison) fields(parent string, was, now []Field) {
	path := func(f Field) string { return strings.TrimPrefix(parent+"."+f.Name, ".") }
	var kept []int // indexes into now
	for _, old := range was {
		i := indexOf(now, old)
		if i < 0 && c.new.JSON {
			i = slices.IndexFunc(now, func(f Field) bool { return strings.EqualFold(f.Name, old.Name) && indexOf(was, f) < 0 })
		}
		if i < 0 {
			c.add(true, path(old), "was removed or renamed")
			c.found[len(c.found)-1].Field = path(old)
			continue
		}
		kept = append(kept, i)
		if old.Name != now[i].Name && old.Number == 0 {
			c.add(false, path(old), "is now written as %q", now[i].Name)
		}
		if old.Omit != now[i].Omit {
			c.add(false, path(old), "has different options for empty values")
		}
		c.types(path(old), old.Type, now[i].Type)
	}
	for i, f := range now {
		if !slices.Contains(kept, i) {
			c.add(false, path(f), "is new")
			c.found[len(c.found)-1].Field = path(f)
		}
	}
	if !slices.IsSorted(kept) {
		c.add(false, parent, "has its fields in a different order")
	}
}

// indexOf returns the index of the field that is stored under the same number or name, or -1.
func indexOf(fields []Field, like Field) int {
	return slices.IndexFunc(fields, func(f Field) bool { return f.Number == like.Number && (f.Number != 0 || f.Name == like.Name) })
}

// Summarize returns the changes as text, and reports whether one of them would misread values.
func Summarize(changes []Change) (text string, misreads bool) {
	texts := make([]string, len(changes))
	for i, change := range changes {
		texts[i] = change.Text
		misreads = misreads || change.Misreads
	}
	return strings.Join(texts, ", "), misreads
}
