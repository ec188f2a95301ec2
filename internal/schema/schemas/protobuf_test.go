package schemas

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/internal/testenv/thirdparty"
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

func TestNothingOfAMessageIsLeftOut(t *testing.T) {
	t.Parallel()
	client := withSchema(t, sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3";
		import "google/protobuf/any.proto"; import "confluent/type/decimal.proto"; import "company/secret.proto";
		message M { google.protobuf.Any any = 1; company.Secret secret = 2; map<string, confluent.type.Decimal> prices = 3; }`})
	for data, want := range map[string]string{
		"\x0a\x09\x0a\x03a/B\x12\x02\x08\x07": `{"any":{"@type":"a/B","value":"CAc="},"prices":{}}`,
		"\x12\x02\x08\x07\x20\x01":            `{"prices":{},"#2":"EgIIBw==","#4":"IAE="}`,
	} {
		if text, err := decode(t, client, append(Prefix(1), "\x00"+data...)); string(text) != want {
			t.Errorf("%q is shown as %s with %v, want %s", data, text, err, want)
		}
	}
	encode, err := client.Encoder(t.Context(), "s", Latest, "")
	if err != nil {
		t.Fatal(err)
	}
	data, err := encode([]byte(`{"prices": {"a": -12.50, "b": "128"}}`))
	if text, _ := decode(t, client, data); string(text) != `{"prices":{"a":"-12.50","b":"128"}}` || !bytes.Contains(data, []byte("\x0a\x02\xfb\x1e\x10\x04\x18\x02")) {
		t.Errorf("decimals are written as %q with %v, and shown as %s", data, err, text)
	}
	for _, text := range []string{`{"prices":{"a":"12,5"}}`, `{"any":{"@type":"a/B","value":"CAc="}}`, `{"#4":"IAE="}`} {
		if _, err := encode([]byte(text)); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

// TestBuiltInFilesAreGoogles compares builtInTexts with the files in Google's library for Java.
func TestBuiltInFilesAreGoogles(t *testing.T) {
	jars, _ := filepath.Glob(filepath.Join(thirdparty.ApicurioJars(t), "*proto-google-common-protos*"))
	jar, err := zip.OpenReader(jars[0])
	if err != nil {
		t.Fatal(err)
	}
	defer jar.Close()
	names, _ := fs.Glob(jar, "google/type/*.proto")
	if len(names) != len(builtInTexts)-1 { // one is Confluent's
		t.Errorf("Google has the files %v", names)
	}
	for _, name := range names {
		text, _ := fs.ReadFile(jar, name)
		theirs, _, err := describeFile(name, string(text))
		ours, _, _ := describeFile(name, `syntax = "proto3"; package google.type;`+builtInTexts[name])
		theirs.Options = nil
		if err != nil || !proto.Equal(ours, theirs) {
			t.Errorf("%s is\n%v\nand Google has\n%v", name, ours, theirs)
		}
	}
}

func TestProtobufFloatsAreNotRounded(t *testing.T) {
	t.Parallel()
	encode, err := withSchema(t, sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3";
		import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
		message M { double d = 1; repeated float f = 2; map<string, float> m = 3; google.protobuf.FloatValue w = 4; google.protobuf.Struct s = 5; }`,
	}).Encoder(t.Context(), "s", Latest, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{`{"d":9007199254740993}`, `{"f":[1,"16777217"]}`, `{"m":{"a":1e-60}}`, `{"w":16777217}`, `{"s":{"a":[9007199254740993]}}`} {
		if _, err := encode([]byte(text)); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
	if _, err := encode([]byte(`{"d":16777217,"f":[0.1,"-Infinity","NaN",3e38],"m":{"16777217":1},"w":null,"s":{"a":"9007199254740993"}}`)); err != nil {
		t.Error(err)
	}
}
