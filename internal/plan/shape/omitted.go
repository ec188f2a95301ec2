package shape

import (
	"reflect"
	"strings"
)

// Omitted returns the path of a field in t that the named serde skips because of a tag such as json:"-", or "" if
// there is none. Types that encode themselves aren't examined. If the serde's name doesn't reveal its format, JSON
// tags are used.
func Omitted(t reflect.Type, serde string) string {
	d := describer{format: formatOf(serde), open: map[reflect.Type]bool{}}
	if d.format == "" || strings.Contains(d.format, "json") {
		d.format = "json"
	}
	return d.omitted(t)
}

func (d *describer) omitted(t reflect.Type) string {
	if d.open[t] || d.encodesItself(t) {
		return ""
	}
	d.open[t] = true
	switch t.Kind() {
	case reflect.Map, reflect.Pointer, reflect.Slice, reflect.Array:
		return d.omitted(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if f.Tag.Get(d.format) == "-" {
				return f.Name
			}
			if inner := d.omitted(f.Type); inner != "" {
				return f.Name + "." + inner
			}
		}
	}
	return ""
}
