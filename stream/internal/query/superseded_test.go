package query

import (
	"reflect"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
)

func storedAs[T any](serde string, version int) plan.StoredType {
	return plan.StoredType{Versions: []plan.TypeVersion{{Number: version, Serde: serde, Shape: shape.Of(reflect.TypeFor[T](), serde)}}}
}

func TestWhichTypesASupersededProcessReads(t *testing.T) {
	type row struct{ Count, Sum int }
	for change, c := range map[string]struct {
		written        plan.StoredType
		asValue, asKey bool
	}{
		"a renamed type":   {storedAs[row]("json(main.Total)", 1), true, true},
		"an added field":   {storedAs[struct{ Count, Sum, Max int }]("json(main.Row)", 1), true, false},
		"a removed field":  {written: storedAs[struct{ Count int }]("json(main.Row)", 1)},
		"a renamed field":  {written: storedAs[struct{ Count, Total int }]("json(main.Row)", 1)},
		"other numbers":    {written: storedAs[struct{ Count, Sum float64 }]("json(main.Row)", 1)},
		"a migration":      {written: storedAs[row]("json(main.Row)", 2)},
		"another encoding": {written: storedAs[row]("avro(main.Row)", 1)},
	} {
		reader := storedAs[row]("json(main.Row)", 1)
		if got := canReadType(reader, c.written); got != c.asValue {
			t.Errorf("values with %s: readable is %v", change, got)
		}
		reader.Key = true
		if got := canReadType(reader, c.written); got != c.asKey {
			t.Errorf("keys with %s: readable is %v", change, got)
		}
	}
}
