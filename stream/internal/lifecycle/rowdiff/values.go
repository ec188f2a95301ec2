package rowdiff

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/internal/schema/exact"
	"github.com/leatlog/leat/internal/security/redact"
)

// mismatch is the result of comparing two values. field is "" unless a particular field differs.
type mismatch struct {
	field   string
	differs bool
}

// compare compares two encoded values. If it can't decode them, they count as different.
func (t *Table) compare(was, now []byte) (m mismatch) {
	old := t.Values[Previous].Current()
	new := t.Values[Rebuilt].Current()
	if bytes.Equal(was, now) && old.Serde == new.Serde {
		return m
	}
	before, oldShape, errBefore := decodeStandard(old, was)
	after, newShape, errAfter := decodeStandard(new, now)
	if errBefore == nil && errAfter == nil {
		m.field, m.differs = shape.Mismatch(oldShape, newShape, before, after)
		return m
	}
	// The previous serde is gone, but formats such as protobuf can read their earlier versions.
	before, errBefore = decodeWith(t.Values[Rebuilt].Serde, was)
	after, errAfter = decodeWith(t.Values[Rebuilt].Serde, now)
	if errBefore != nil || errAfter != nil {
		return mismatch{differs: true}
	}
	m.field, m.differs = shape.Overwritten(before, after)
	return m
}

var errUnknownFormat = errors.New("only the program knows this format")

// decodeStandard decodes JSON and the basic types, which needs no code from the program that has written them.
func decodeStandard(t plan.TypeVersion, encoded []byte) (any, shape.Shape, error) {
	basic := shape.Shape{Type: t.Serde}
	switch {
	case t.Shape.JSON:
		value, err := exact.JSONTree(encoded)
		return value, t.Shape, err
	case t.Serde == "string":
		return string(encoded), basic, nil
	case t.Serde == "int32" && len(encoded) == 4:
		return json.Number(strconv.Itoa(int(int32(binary.BigEndian.Uint32(encoded))))), basic, nil
	case t.Serde == "int64" && len(encoded) == 8:
		return json.Number(strconv.FormatInt(int64(binary.BigEndian.Uint64(encoded)), 10)), basic, nil
	case t.Serde == "float64" && len(encoded) == 8:
		return json.Number(strconv.FormatFloat(math.Float64frombits(binary.BigEndian.Uint64(encoded)), 'e', -1, 64)), basic, nil
	}
	return nil, basic, errUnknownFormat
}

// decodeWith decodes a value with a serde.Serde of any type, and converts the result to generic JSON.
func decodeWith(serde any, encoded []byte) (_ any, err error) {
	defer func() {
		if cause := recover(); cause != nil { // the serde wasn't written for the previous format
			err = fmt.Errorf("%w: %v", errUnknownFormat, cause)
		}
		err = redact.Error(err)
	}()
	results := reflect.ValueOf(serde).MethodByName("Decode").Call([]reflect.Value{reflect.ValueOf(encoded)})
	if err, hasFailed := results[1].Interface().(error); hasFailed {
		return nil, err
	}
	text, err := json.Marshal(results[0].Interface())
	if err != nil {
		return nil, err
	}
	return exact.JSONTree(text)
}
