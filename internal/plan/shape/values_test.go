package shape

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestMismatch(t *testing.T) {
	type oldPart struct{ N int64 }
	type newPart struct{ N, Top int64 }
	type before struct {
		Count, Gone, Retyped, Widened int64
		Sum                           float64
		At                            time.Time
		Parts                         map[string]oldPart
	}
	type after struct {
		Count, Added int64
		Retyped      string
		Sum, Widened float64
		At           time.Time
		Parts        map[string]*newPart
	}
	decode := func(text string) (value any) {
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		if err := d.Decode(&value); err != nil {
			t.Fatal(err)
		}
		return value
	}
	for _, c := range []struct{ was, now, want string }{
		{`{"Gone":1,"Retyped":1,"Count":0}`, `{"Added":2,"Retyped":"one"}`, ""},
		{`{"Sum":0.30000000000000004,"Widened":3}`, `{"Sum":0.3,"Widened":3.0}`, ""},
		{`{"Parts":{"a":{"N":1}}}`, `{"Parts":{"a":{"N":1,"Top":5}}}`, ""},
		{`{"Sum":1000.01}`, `{"Sum":1000.02}`, "Sum"},
		{`{"Count":9000000000000000001}`, `{"Count":9000000000000000000}`, "Count"},
		{`{}`, `{"Count":1}`, "Count"},
		{`{"At":"2024-01-01T00:00:00Z"}`, `{"At":"2024-01-02T00:00:00Z"}`, "At"},
		{`{"Parts":{"a":{"N":1}}}`, `{"Parts":{"a":{"N":2}}}`, "Parts.N"},
		{`{"Parts":{"a":{"N":1}}}`, `{"Parts":{"b":{"N":1}}}`, "Parts"},
	} {
		field, differs := Mismatch(Of(reflect.TypeFor[before](), "json(before)"), Of(reflect.TypeFor[after](), "json(after)"), decode(c.was), decode(c.now))
		if field != c.want || differs != (c.want != "") {
			t.Errorf("%s and %s: got %t in field %q, want field %q", c.was, c.now, differs, field, c.want)
		}
	}
}
