package personal

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/topology/serde"
)

// encode returns the JSON for *pointer, or an error if the value wouldn't survive a round trip. A sealed value is
// often the only copy, so any loss would otherwise go unnoticed until the value is needed. Errors never quote the
// value.
func encode(pointer any) ([]byte, error) {
	t := reflect.TypeOf(pointer).Elem()
	if err := serde.CheckJSON(t); err != nil {
		return nil, fmt.Errorf("personal: a %v would not come back as it is: %w", t, err)
	}
	if field := shape.Omitted(t, "json()"); field != "" {
		return nil, fmt.Errorf(`personal: a %v would come back without its field %s: remove the tag json:"-", or seal another type`, t, field)
	}
	plain, err := jsonv2.Marshal(pointer, json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false)) // a pointer, for marshal methods such as big.Int's
	if err != nil {
		return nil, fmt.Errorf("personal: JSON cannot encode this %v: use valid UTF-8 and finite numbers, and check its marshal methods", t)
	}
	back := reflect.New(t).Interface()
	same := json.Unmarshal(plain, back) == nil
	again, _ := json.Marshal(back)
	sameJSON := same && bytes.Equal(again, plain)
	if !sameJSON || (hasAny(t) && !reflect.DeepEqual(back, pointer)) {
		return nil, fmt.Errorf("personal: this %v would not come back from JSON as it is: use concrete types in place of any, "+
			"and marshal methods that fit each other", t)
	}
	return plain, nil
}

// decode is the opposite of encode.
func decode(person string, plain []byte, pointer any) error {
	t := reflect.TypeOf(pointer).Elem()
	err := jsonv2.Unmarshal(plain, pointer, json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true), json.ReportErrorsWithLegacySemantics(false))
	if e, ok := errors.AsType[*jsonv2.SemanticError](err); ok && errors.Is(err, jsonv2.ErrUnknownName) {
		return fmt.Errorf("personal: a value of person %q has the field %q, which %v lacks: add that field, or keep all others "+
			"in a field Rest jsontext.Value `json:\",embed\"`", person, e.JSONPointer.LastToken(), t)
	} else if err != nil { // don't wrap err, which may quote the plaintext
		return fmt.Errorf("personal: a value of person %q cannot be decoded into %v: use the type with which it was sealed", person, t)
	}
	return nil
}

// hasAny reports whether a type contains an interface, whose values JSON turns into maps and floating-point numbers.
func hasAny(t reflect.Type) bool {
	s := shape.Of(t, "json()")
	types := []string{s.Type}
	for _, fields := range s.Structs {
		for _, f := range fields {
			types = append(types, f.Type)
		}
	}
	return slices.ContainsFunc(types, func(name string) bool { return name[strings.LastIndexAny(name, "*] ")+1:] == "any" })
}
