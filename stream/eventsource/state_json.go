package eventsource

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/entity/deep"
)

// encodedState is a state as JSON.
type encodedState struct {
	json json.RawMessage
	// loss says what decoding the JSON would lose, and how to avoid that. It is empty if the state survives JSON.
	loss string
}

// lossAdvice completes the sentence that begins with a field's name.
var lossAdvice = map[deep.Kind]string{
	deep.Value:     "changes in JSON: keep strings valid UTF-8, and make marshal methods keep the whole value",
	deep.Zone:      "has a time zone, which JSON doesn't keep: store the time in UTC, and the zone's name in another field",
	deep.Emptiness: "is nil either before or after a trip through JSON: tag it with omitzero instead of omitempty, or fix its marshal methods",
	deep.Type:      "is an interface, and JSON doesn't keep the type that it holds: use a concrete type",
	deep.Sharing:   "shares memory with another field, which JSON doesn't keep: store a copy, an index or an ID",
}

// encodeState encodes a state, and decodes it again to find out whether it survives JSON. The type alone can't tell:
// a time.Time survives in UTC, but not in Europe/Berlin.
func (d *definition) encodeState(state any) (encodedState, error) {
	data, err := marshal(state)
	if err != nil {
		return encodedState{}, err
	}
	decoded, err := d.decodeState(data)
	if err != nil { // don't quote the error, which may contain values
		return encodedState{data, "the state can't be decoded from its own JSON: check its unmarshal methods"}, nil
	}
	if lost := deep.Compare(state, decoded); lost != nil {
		return encodedState{data, fieldName(lost) + " " + lossAdvice[lost.Kind]}, nil
	}
	return encodedState{json: data}, nil
}

// decodeState decodes a state that a program with the same type has encoded.
func (d *definition) decodeState(data []byte) (_ any, err error) {
	defer plan.Catch(&err)
	value := reflect.New(d.state)
	err = jsonv2.Unmarshal(data, value.Interface(), withFixedOffsets)
	return value.Elem().Interface(), err
}

// fieldName returns a text such as "field Lessons[].Start".
func fieldName(d *deep.Difference) string {
	if d.Field == "" {
		return "the state"
	}
	return "field " + d.Field
}
