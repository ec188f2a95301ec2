package exact

import (
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"time"
)

// UnmarshalJSON is json.Unmarshal, except that it returns an error where that would change a value: for a null in a type that has none, an
// integer that a float would round, an array of another length, and a text that is not UTF-8.
// Two members for one field are an error too, unless only one has exactly its name. An integer can be written as 1.0 or 1e3.
func UnmarshalJSON(text []byte, to any) error {
	err := jsonv2.Unmarshal(text, to, exactly)
	if errors.Is(err, jsontext.ErrDuplicateName) {
		v := reflect.ValueOf(to).Elem()
		v.SetZero()
		return jsonv2.Unmarshal(WithoutOtherCases(text, v.Type(), nil, nil), to, exactly)
	}
	return err
}

var exactly = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.UnmarshalArrayFromAnyLength(false), jsontext.AllowInvalidUTF8(false),
	jsontext.AllowDuplicateNames(false), json.ReportErrorsWithLegacySemantics(false), jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(unmarshalExactly)))

// MarshalTime makes JSON keep the instant of every time, see [ForRFC3339].
var MarshalTime = jsonv2.MarshalToFunc(func(e *jsontext.Encoder, at *time.Time) error {
	if other := ForRFC3339(*at); other.Location() != at.Location() {
		return jsonv2.MarshalEncode(e, other)
	}
	return errors.ErrUnsupported // which means to encode it as usual
})

func unmarshalExactly(d *jsontext.Decoder, to any) error {
	if _, rounds := to.(*big.Float); rounds {
		return errors.New("a big.Float would round the number: make the field a json.Number")
	}
	token := d.PeekKind()
	if token != 'n' && token != '0' {
		return errors.ErrUnsupported // which means to decode it as usual
	}
	v := reflect.ValueOf(to).Elem()
	_, fromText := to.(encoding.TextUnmarshaler)
	if decodesItself(to) && v.Type() != reflect.TypeFor[time.Time]() && v.Type() != reflect.TypeFor[json.Number]() {
		return errors.ErrUnsupported
	}
	kind := v.Kind()
	isInteger := v.CanInt() || v.CanUint()
	isAny := kind == reflect.Interface && v.NumMethod() == 0
	switch {
	case token == 'n' && kind != reflect.Pointer && kind != reflect.Interface && kind != reflect.Slice && kind != reflect.Map:
		return errors.New("it has no null: make the field a pointer")
	case token == '0' && isInteger && !fromText:
		text, err := d.ReadValue()
		if err == nil && !SetInteger(v, string(text)) {
			err = fmt.Errorf("a %v cannot hold %.100s", v.Type(), text)
		}
		return err
	case token == '0' && (v.CanFloat() || isAny):
		text, err := d.ReadValue()
		if err != nil {
			return err
		}
		goType := reflect.TypeFor[float64]()
		if v.CanFloat() {
			goType = v.Type()
		}
		f, ok := ParseFloat(string(text), goType.Bits())
		if !ok {
			return fmt.Errorf("a %v cannot hold %.100s exactly: make the field an int64 or a json.Number", goType, text)
		}
		v.Set(reflect.ValueOf(f).Convert(goType))
		return nil
	}
	return errors.ErrUnsupported
}

func decodesItself(pointer any) bool {
	switch pointer.(type) {
	case json.Unmarshaler, jsonv2.UnmarshalerFrom:
		return true
	}
	return false
}
