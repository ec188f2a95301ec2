package run

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

// checkErased passes a record through an erased sink, and compares what erased code sees with the typed fields.
func checkErased[K, V any](t *testing.T, key K, value V, hasValue bool) {
	t.Helper()
	envelope := Envelope{Time: At(7), Headers: []plan.Header{{Key: "h"}}, NullKey: true}
	typed := &Record[K, V]{Key: key, Value: value, Time: envelope.Time, Headers: envelope.Headers, NullKey: true}
	var received *Record[K, V]
	sink := eraseSink(Sink[K, V](func(r *Record[K, V]) error {
		received = r
		return nil
	}))
	records := sink.Records
	r := records.newRecord()
	records.copy(r, records.erase(typed))

	if err := sink.Process(r); err != nil || !reflect.DeepEqual(received, typed) {
		t.Errorf("the sink received %#v and returned %v, want %#v", received, err, typed)
	}
	got := []any{records.key.copyOf(r), records.value.copyOf(r), *records.Envelope(r), records.hasKey(r), records.hasValue(r)}
	if want := []any{key, value, envelope, false, hasValue}; !reflect.DeepEqual(got, want) {
		t.Errorf("%T: erased code sees %v, want %v", typed, got, want)
	}
	if IsNull(NullCheck[V](), value) == hasValue {
		t.Errorf("IsNull(%#v) is %v", value, hasValue)
	}
}

func TestErasedRecordsOfAnySizeAndAlignment(t *testing.T) {
	checkErased(t, struct{}{}, struct{}{}, true)
	checkErased(t, byte(1), [3]int16{2, 3, 4}, true)
	checkErased(t, true, int64(5), true)
	checkErased(t, "key", byte(6), true)
}

func TestOnlyNilPointersInterfacesAndBytesAreNull(t *testing.T) {
	checkErased(t, "key", (*int)(nil), false)
	checkErased(t, "key", new(0), true)
	checkErased(t, "key", []byte(nil), false)
	checkErased(t, "key", []byte{}, true)
	checkErased(t, "key", error(nil), false)
	checkErased(t, "key", errors.New("a value"), true)
	checkErased(t, "key", any((*int)(nil)), true)
	checkErased(t, "key", []int(nil), true)
	checkErased(t, "key", "", true)
}

func TestEnvelopeIsTheEndOfARecord(t *testing.T) {
	record := reflect.TypeFor[Record[struct{}, struct{}]]()
	envelope := reflect.TypeFor[Envelope]()
	if record.NumField() != envelope.NumField()+2 {
		t.Fatalf("Record has %d fields, and Envelope %d", record.NumField(), envelope.NumField())
	}
	for i := range envelope.NumField() {
		if a, b := record.Field(i+2), envelope.Field(i); a.Name != b.Name || a.Type != b.Type || a.Offset != b.Offset {
			t.Errorf("Record has %+v where Envelope has %+v", a, b)
		}
	}
}

func TestMismatchedTypesAreNeverConnected(t *testing.T) {
	type id string // has the same layout as string
	sink := eraseSink(Sink[string, string](func(*Record[string, string]) error { return nil }))
	other := new(Record[id, string])
	for name, mix := range map[string]func(){
		"an outlet":       func() { new(Instance).connect(reader{sink: sink}, recordTypeOf((*Record[id, string])(nil))) },
		"a typed sink":    func() { TypedSink[id, string](sink) },
		"a failed record": func() { sink.Records.erase(other) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if message := fmt.Sprint(recover()); !strings.Contains(message, fmt.Sprintf("was given a %T", other)) {
					t.Errorf("the panic is %q", message)
				}
			}()
			mix()
		})
	}
}
