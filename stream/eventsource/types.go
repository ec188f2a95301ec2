package eventsource

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/topology/serde"
)

// dataType is the Go type of a command, an event or a timeout, and the name under which it is stored.
type dataType struct {
	name   string
	goType reflect.Type
	*strictness
}

// typeOf describes a type, and notes a mistake if its values cannot be stored.
func (d *definition) typeOf(t reflect.Type) dataType {
	name := storedName(t)
	if data, _ := eventParameter(t); data != t {
		d.mistake("Recorded is only for the parameters of Event, Upgrade and React: use %v itself", data)
	} else if t.Kind() == reflect.Interface || checkName("name", name) != nil {
		d.mistake("%v cannot be a command or an event: use a named type, such as a struct, and not a pointer to it", t)
	} else if err := serde.CheckJSON(t); err != nil {
		d.mistake("%s can't be stored as JSON: %s", name, withoutTagAdvice(err))
	} else if field := shape.Omitted(t, "json()"); field != "" {
		d.mistake(`the field %s of %s has the tag json:"-", so it would arrive empty: remove the tag, and fill the field with HandlerFor`, field, name)
	}
	return dataType{name, t, d.strictnessOf(t)}
}

// withoutTagAdvice returns an error from serde.CheckJSON without its advice to leave a field out, which entities refuse.
func withoutTagAdvice(err error) string {
	text, _, _ := strings.Cut(err.Error(), ", or tag it with")
	return text
}

type named interface{ StoredName() string }

// storedName returns the name that identifies t in stored records, or "" if t is unnamed.
func storedName(t reflect.Type) string {
	switch {
	case t == nil || t.Name() == "":
		return ""
	case reflect.PointerTo(t).Implements(reflect.TypeFor[named]()):
		return reflect.New(t).Interface().(named).StoredName()
	}
	return t.Name()
}

// decode decodes JSON into a new value of the type. Empty data yields the zero value. If any of the data would be
// lost, decode returns [ErrNotUnderstood].
func (t dataType) decode(data []byte) (_ any, err error) {
	defer plan.Catch(&err)
	value := reflect.New(t.goType)
	if len(data) > 0 {
		if err := t.unmarshal(data, value); err != nil {
			return nil, unclear("decode %s: %w", t.name, err)
		}
	}
	return value.Elem().Interface(), nil
}

// pointerTo returns a pointer to a copy of value, which must not be nil.
func pointerTo(value any) any {
	return reflection.Addressable(reflect.ValueOf(value)).Addr().Interface()
}

// marshal encodes a user's value as JSON. It encodes through a pointer, because encoding/json would otherwise ignore
// pointer-receiver methods, such as big.Int's, and produce JSON that can't be decoded again.
func marshal(value any) (_ []byte, err error) {
	defer plan.Catch(&err)
	if value != nil {
		value = pointerTo(value)
	}
	return json.Marshal(value)
}

// shapeOf returns a checksum of the names and types of all fields in a type. JSON would silently leave a renamed or added field
// empty, so a state that was stored with another shape must not be used.
func shapeOf(t reflect.Type) uint32 { return shape.Of(t, "json()").Sum() }

// maxNameBytes limits the length of keys, command IDs, causes and type names.
const maxNameBytes = 512

// checkName validates a key or an ID, which must be safe to use in JSON, logs and store keys.
func checkName(what, text string) error {
	switch {
	case text == "":
		return fmt.Errorf("the %s is empty", what)
	case len(text) > maxNameBytes:
		return fmt.Errorf("the %s has %d bytes: use at most %d", what, len(text), maxNameBytes)
	case strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == '\uFFFD' }):
		return fmt.Errorf("the %s is %q: use UTF-8 without control characters", what, text)
	}
	return nil
}
