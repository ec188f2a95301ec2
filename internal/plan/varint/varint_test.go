package varint

import (
	"reflect"
	"testing"
)

func TestReaderFailsOnlyOnTruncatedInput(t *testing.T) {
	data := AppendField(AppendField(AppendField(nil, nil), []byte{}), []byte("abc"))
	data = AppendList(data, []int64{-300})
	for length := range len(data) + 1 {
		r := Reader{Rest: data[:length]}
		got := []any{r.Field(), r.Field(), r.Field(), r.List()}
		isRight := reflect.DeepEqual(got, []any{[]byte(nil), []byte{}, []byte("abc"), []int64{-300}})
		if isWhole := length == len(data); r.More() || r.Failed == isWhole || isRight != isWhole {
			t.Errorf("%d of %d bytes give %v, and leave %+v", length, len(data), got, r)
		}
	}
}
