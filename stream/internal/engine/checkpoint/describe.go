package checkpoint

import (
	"encoding/base64"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Field is one value of a checkpoint, formatted for people.
type Field struct {
	// Name is the path through the Go structs, such as "Input.Sorter.ReadUntil".
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Describe decodes an offset's metadata, which may hold a [Checkpoint] or a [Sink], and returns the fields that aren't
// zero. The metadata of another program has no fields.
func Describe(metadata string) ([]Field, error) {
	var decoded any
	var err error
	if IsCheckpoint(metadata) {
		decoded, err = Decode(metadata)
	} else {
		decoded, err = DecodeSink(metadata)
	}
	if err != nil {
		return nil, err
	}
	var fields []Field
	eachValue(reflect.ValueOf(decoded), "", "", func(name, unit string, v reflect.Value) {
		if !v.IsZero() {
			fields = append(fields, Field{Name: name, Value: formatValue(v.Interface(), unit)})
		}
	})
	return fields, nil
}

// eachValue descends through structs, pointers and slices, and visits all other values. unit is the field's unit tag.
func eachValue(v reflect.Value, name, unit string, visit func(name, unit string, v reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			eachValue(v.Elem(), name, unit, visit)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			eachValue(value, strings.TrimPrefix(name+"."+field.Name, "."), field.Tag.Get("unit"), visit)
		}
	case reflect.Slice:
		for i := range v.Len() {
			eachValue(v.Index(i), fmt.Sprintf("%s[%d]", name, i), unit, visit)
		}
	default:
		visit(name, unit, v)
	}
}

func formatValue(value any, unit string) string {
	switch v := value.(type) {
	case [16]byte:
		return base64.RawURLEncoding.EncodeToString(v[:]) // as Kafka's tools print topic IDs
	case NameSum:
		return fmt.Sprintf("%08x", v)
	case string:
		return strconv.QuoteToASCII(v)
	case int64:
		if unit == "time" {
			return formatTime(v)
		}
	}
	return fmt.Sprint(value)
}

func formatTime(ms int64) string {
	if ms == plan.NoTime {
		return "none"
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano)
}
