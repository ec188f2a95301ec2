package metric

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// NameLabel is the label that holds the metric name.
const NameLabel = "__name__"

// TenantLabel is the label that holds a series' tenant, if the sender specified one. Only receivers set it.
const TenantLabel = "__tenant__"

// MaxLabelBytes limits the encoded labels of one series.
const MaxLabelBytes = 8 << 10

// Labels is the label set that identifies a series. It is encoded as length-prefixed names and values, sorted by
// name. Equal label sets are therefore equal strings, and can be used as map keys. A label with an empty value is
// treated as absent.
type Labels string

// FromMap converts a map of label names and values to Labels.
func FromMap(m map[string]string) Labels {
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(m)) {
		b = AppendLabel(b, name, m[name])
	}
	return Labels(b)
}

// AppendLabel appends a label to encoded labels. The name must sort after all earlier ones.
func AppendLabel(dst []byte, name, value string) []byte {
	if value == "" {
		return dst
	}
	if len(name)|len(value) < 0x80 { // fast path for one-byte lengths
		return append(append(append(append(dst, byte(len(name))), name...), byte(len(value))), value...)
	}
	return AppendText(AppendText(dst, name), value)
}

// All iterates over the names and values, sorted by name.
func (l Labels) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := string(l); rest != ""; {
			var name, value string
			name, rest = cutText(rest)
			if value, rest = cutText(rest); !yield(name, value) {
				return
			}
		}
	}
}

// cutText splits a length-prefixed string off the front of s. It returns two empty strings if s is malformed.
func cutText(s string) (text, rest string) {
	length, size := binary.Uvarint([]byte(s[:min(len(s), 4)]))
	if size <= 0 || int(length) > len(s)-size {
		return "", ""
	}
	return s[size : size+int(length)], s[size+int(length):]
}

// Get returns the value of a label, or "".
func (l Labels) Get(name string) string {
	for n, value := range l.All() {
		if n == name {
			return value
		}
	}
	return ""
}

// Name returns the name of the metric.
func (l Labels) Name() string { return l.Get(NameLabel) }

// With returns a copy of l with the named label set to value. An empty value removes the label.
func (l Labels) With(name, value string) Labels {
	b := make([]byte, 0, len(l)+len(name)+len(value)+4)
	for n, v := range l.All() {
		if n >= name {
			b = AppendLabel(b, name, value)
			value = ""
		}
		if n != name {
			b = AppendLabel(b, n, v)
		}
	}
	return Labels(AppendLabel(b, name, value))
}

// String returns the labels as PromQL writes them, such as up{job="api"}.
func (l Labels) String() string {
	var pairs []string
	for name, value := range l.All() {
		if name != NameLabel {
			pairs = append(pairs, name+"="+strconv.Quote(value))
		}
	}
	return l.Name() + "{" + strings.Join(pairs, ",") + "}"
}
