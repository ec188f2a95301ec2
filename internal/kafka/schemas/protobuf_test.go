package schemas

import (
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func TestProtobufMaps(t *testing.T) {
	t.Parallel()
	const (
		short = `map<string, int32> m = 1;`
		// Confluent's registry has returned this form for the schemas that its serializers register.
		long   = `repeated .Outer.MEntry m = 1; message MEntry { option map_entry = true; string key = 1; int32 value = 2; }`
		nested = `message A { int32 a = 1; } message B { int32 b = 1; }`
	)
	for _, c := range []struct {
		fields string
		data   []byte // the number of indexes and the indexes, each doubled by their encoding, and then the message
		want   string
	}{
		{long, []byte{0, 0x0a, 5, 0x0a, 1, 'k', 0x10, 7}, `{"m":{"k":7}}`},
		{long + nested, []byte{4, 0, 2, 8, 7}, `{"a":7}`},
		{short + nested, []byte{4, 0, 0, 8, 7}, `{"a":7}`},
		{short + nested, []byte{4, 0, 2, 8, 7}, `{"b":7}`},
		{short + nested, []byte{4, 0, 4, 8, 7}, `{"b":7}`}, // from a producer that counts the entry of the map
	} {
		client := withSchema(t, sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Outer {` + c.fields + `}`})
		if text, err := decode(t, client, append(Prefix(1), c.data...)); string(text) != c.want {
			t.Errorf("%v with %s: got %s and %v, want %s", c.data, c.fields, text, err, c.want)
		}
	}
}
