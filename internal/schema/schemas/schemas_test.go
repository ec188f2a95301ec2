package schemas

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology/serde"
)

func serve(t *testing.T, handler http.HandlerFunc) *Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return newClient(serde.Registry{URLs: []string{server.URL}})
}

// withSchema returns the client of a registry that answers every request with one schema.
func withSchema(t *testing.T, s sr.Schema) *Client {
	return serve(t, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(sr.SubjectSchema{ID: 1, Schema: s})
	})
}

// decode decodes data, retrying until the registry has responded.
func decode(t *testing.T, c *Client, data []byte) (text []byte, err error) {
	await.True(t, "an answer", func() bool {
		text, err = c.Decode(data)
		return err == nil || !strings.Contains(err.Error(), "not answered yet")
	})
	return text, err
}

func TestOnlyTheRegistryCanBlameARecord(t *testing.T) {
	t.Parallel()
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
	}
	unknown := answer(404, `{"error_code":40403}`)
	guid := append([]byte{1}, make([]byte, 16)...)
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		data    []byte
		want    error // nil means that the data has no schema
	}{
		"an unknown id":            {unknown, Prefix(7), nil},
		"no prefix":                {answer(500, ""), []byte("{}"), nil},
		"an id that is no int32":   {answer(404, ""), []byte{0, 255, 0, 0, 0}, nil},
		"an error of the registry": {answer(500, `{"error_code":50001}`), Prefix(7), plan.ErrTemporary},
		"a proxy without backend":  {answer(404, "no route"), guid, plan.ErrTemporary},
		"a login page":             {answer(200, "<html>"), Prefix(7), plan.ErrTemporary},
		"an expired password":      {answer(401, ""), Prefix(7), plan.ErrTemporary},
		"a rate limit":             {answer(429, ""), Prefix(7), plan.ErrTemporary},
		"a huge schema":            {answer(200, strings.Repeat(" ", maxResponse+1)), Prefix(7), ErrInvalid},
		"a registry without GUIDs": {func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "guids") {
				answer(404, `{"error_code":404}`)(w, r)
			} else {
				unknown(w, r)
			}
		}, guid, nil},
	} {
		if text, err := decode(t, serve(t, c.handler), c.data); text != nil || !errors.Is(err, c.want) {
			t.Errorf("%s: got %s and %v, want %v", name, text, err, c.want)
		}
	}
}

func TestLoginFailoverAndCache(t *testing.T) {
	t.Parallel()
	fake := srfake.New(srfake.WithAuth("Basic YWRhOnNlY3JldA=="))
	defer fake.Close()
	fake.SeedSchema("s", 1, 1, sr.Schema{Schema: `"long"`})
	var requests atomic.Int32
	fake.Intercept(func(http.ResponseWriter, *http.Request) bool { requests.Add(1); return false })
	c := newClient(serde.Registry{URLs: []string{"http://127.0.0.1:1", fake.URL()}, User: "ada", Password: "secret"})
	for range 3 {
		if text, err := decode(t, c, append(Prefix(1), 14)); string(text) != "7" || requests.Load() != 1 {
			t.Errorf("got %s and %v after %d requests", text, err, requests.Load())
		}
	}
	for i := range 3 * maxEntries {
		failed := &entry[*Schema]{finished: true, err: ErrNoSchema}
		c.schemas.add(id{1, byte(i), byte(i >> 8)}, failed)
	}
	if _, found := c.schemas.Known(id{4: 1}); !found || len(c.schemas.entries) > maxEntries {
		t.Errorf("after unknown ids the cache has %d entries, and the schema: %v", len(c.schemas.entries), found)
	}
	_, err := newClient(serde.Registry{URLs: []string{strings.Replace(fake.URL(), "//", "//ada:wrong@", 1)}}).Versions(t.Context(), "s")
	if !errors.Is(err, ErrDenied) || strings.Contains(err.Error(), "wrong") {
		t.Errorf("with a wrong password the error is %v", err)
	}
}

func TestHostileSchemas(t *testing.T) {
	t.Parallel()
	allOf := `"d0":{}`
	for i := range 60 {
		allOf += fmt.Sprintf(`,"d%d":{"allOf":[{"$ref":"#/definitions/d%d"},{"$ref":"#/definitions/d%[2]d"}]}`, i+1, i)
	}
	file := filepath.Join(t.TempDir(), "schema.json")
	if err := os.WriteFile(file, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	many := make([]sr.SchemaReference, maxReferences+1)
	for i := range many {
		many[i] = sr.SchemaReference{Name: "n", Subject: "s", Version: i + 1}
	}
	for _, c := range []struct {
		schema sr.Schema
		want   string
	}{
		{sr.Schema{Schema: `"long"`, References: many}, "more than 500 references"},
		{sr.Schema{Schema: `"long"`, References: []sr.SchemaReference{{Subject: "..", Version: 1}}}, "refers to the subject"},
		{sr.Schema{Type: sr.TypeProtobuf, Schema: "option (a) = " + strings.Repeat("{a:", 100_000)}, "brackets"},
		{sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3";`}, "no message"},
		{sr.Schema{Type: sr.TypeJSON, Schema: `{"$ref":"#"}`}, "applies more than"},
		{sr.Schema{Type: sr.TypeJSON, Schema: `{"properties":{"a":{"$ref":"#/definitions/d60"}},"definitions":{` + allOf + `}}`}, "applies more than"},
		{sr.Schema{Type: sr.TypeJSON, Schema: `{"$ref":"file://` + filepath.ToSlash(file) + `"}`}, "failing loading"},
	} {
		referenced := sr.Schema{Schema: `"long"`}
		s, err := withSchema(t, referenced).Parse(t.Context(), c.schema)
		if err == nil && s.Format == sr.TypeJSON {
			_, err = s.Types[0].JSON()
		}
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80s: the error is %v, want %q", c.schema.Schema, err, c.want)
		}
	}
}

// TestLargeHonestSchemas checks that the limits leave room for the wide and sparse records of change data capture.
func TestLargeHonestSchemas(t *testing.T) {
	t.Parallel()
	var avroFields []string
	var protoFields string
	for i := range 2000 {
		avroFields = append(avroFields, fmt.Sprintf(`{"name":"f%d","type":["null","string"],"default":null}`, i))
		protoFields += fmt.Sprintf("message M%d { string f = 1 [deprecated = true]; }", i)
	}
	row := `{"type":"record","name":"Row","fields":[` + strings.Join(avroFields, ",") + `]}`
	for _, s := range []sr.Schema{
		{Schema: `{"type":"record","name":"Change","fields":[{"name":"before","type":["null",` + row + `]},{"name":"after","type":["null","Row"]}]}`},
		{Type: sr.TypeProtobuf, Schema: `syntax = "proto3";` + protoFields},
	} {
		if _, err := Of(nil).Parse(t.Context(), s); err != nil {
			t.Error(err)
		}
	}
}

// TestJSONRoundTrip also decodes every shorter and every changed form of the data, which must not panic or be temporary.
func TestJSONRoundTrip(t *testing.T) {
	t.Parallel()
	const file = `syntax = "proto3"; package p;
		import "confluent/meta.proto"; import "google/type/date.proto"; import "google/protobuf/timestamp.proto";
		message A {}
		message B { message C {
			string a_name = 1 [(confluent.field_meta).doc = "x"]; map<string, int32> m = 2; google.protobuf.Timestamp at = 3; google.type.Date day = 4;
		} }`
	for _, c := range []struct {
		schema     sr.Schema
		name, text string
	}{
		{sr.Schema{Schema: `{"type":"record","name":"R","fields":[{"name":"a","type":["null","long"]},{"name":"b","type":{"type":"array","items":"string"}}]}`},
			"", `{"a":9007199254740993,"b":["x"]}`},
		{sr.Schema{Schema: `["null","string"]`}, "string", `"x"`},
		{sr.Schema{Type: sr.TypeProtobuf, Schema: file}, "p.B.C", `{"a_name":"x","m":{"k":1},"at":"2026-01-02T03:04:05Z"}`},
		{sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object"}`}, "", `{"a":1}`},
	} {
		client := withSchema(t, c.schema)
		encode, err := client.Encoder(t.Context(), "s", Latest, c.name)
		if err != nil {
			t.Fatal(err)
		}
		data, err := encode([]byte(c.text))
		if text, decodeErr := decode(t, client, data); string(text) != c.text || err != nil {
			t.Errorf("got %s, %v and %v, want %s", text, err, decodeErr, c.text)
		}
		if _, err := encode([]byte(`[1]`)); err == nil {
			t.Errorf("%s: an array was encoded", c.text)
		}
		for i := len(Prefix(1)); i < len(data); i++ {
			for _, changed := range [][]byte{data[:i], slices.Concat(data[:i], []byte{0xfe, 0xff, 0xff, 0x7f}, data[i:]), slices.Concat(data[:i], []byte{3}, data[i+1:])} {
				if _, err := client.Decode(changed); err != nil && (!errors.Is(err, serde.ErrFormat) || errors.Is(err, ErrInvalid)) {
					t.Errorf("%q: %v", changed, err)
				}
			}
		}
	}
}
