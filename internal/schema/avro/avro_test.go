package avro

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	library "github.com/twmb/avro"
	"pgregory.net/rapid"
)

func parse(t testing.TB, text string) *Type {
	t.Helper()
	parsed, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func with(kind, name string) string { return `{"type":"` + kind + `","logicalType":"` + name + `"}` }

func debezium(kind, name string) string {
	return `{"type":"` + kind + `","connect.name":"io.debezium.time.` + name + `"}`
}

const (
	cents    = `{"type":"bytes","logicalType":"decimal","precision":24,"scale":2}`
	variable = `{"type":"record","name":"io.debezium.data.VariableScaleDecimal","fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}`
	anyScale = `{"type":"bytes","logicalType":"big-decimal"}`
	suit     = `{"type":"enum","name":"Suit","symbols":["A","B"]}`
	point    = `{"type":"record","name":"P","fields":[{"name":"x","type":"int"}]}`
	optional = `["null","long"]`
)

type x[T any] struct {
	X T `avro:"x"`
}

// refused stands for a value of its Go type that cannot be read. The error must contain the text.
type refused[T any] string

func (r refused[T]) refusal() (reflect.Type, string) { return reflect.TypeFor[T](), string(r) }

// TestValuesArriveUnchanged reads each value, and writes it again if it has arrived.
func TestValuesArriveUnchanged(t *testing.T) {
	at := time.Date(1969, 12, 31, 23, 59, 59, 999e6, time.UTC)
	for _, c := range []struct {
		schema, json string
		want         any
	}{
		{`"long"`, `127`, int8(127)},
		{`"long"`, `128`, refused[int8]("is 128, which a int8 cannot hold")},
		{`"long"`, `-1`, refused[uint64]("cannot hold")},
		{`"long"`, `9007199254740993`, refused[float64]("cannot hold")},
		{`"long"`, `9223372036854775807`, refused[float64]("cannot hold")},
		{`"int"`, `16777217`, refused[float32]("cannot hold")},
		{`"long"`, `7`, refused[string]("string in Go and long")},
		{`"long"`, `7`, refused[time.Time]("without a unit")},
		{`"double"`, `0.5`, float32(0.5)},
		{`"double"`, `0.1`, refused[float32]("cannot hold")},
		{`"double"`, `1e300`, refused[float32]("cannot hold")},
		{`"double"`, `1.5`, refused[int]("cannot hold")},
		{`"double"`, `"-Infinity"`, math.Inf(-1)},
		{`"float"`, `0.1`, float32(0.1)},
		{optional, `null`, (*int64)(nil)},
		{optional, `0`, new(int64)},
		{optional, `null`, refused[int64]("make it a pointer")},
		{`["int","long"]`, `{"long":7}`, int64(7)},
		{`["string","long"]`, `7`, refused[string]("string in Go and long")},
		{suit, `"B"`, "B"},
		{suit, `"B"`, refused[int]("is an enum")},
		{`"string"`, `"::1"`, netip.IPv6Loopback()},
		{`"bytes"`, `"\u00ff"`, []byte{0xff}},
		{`"bytes"`, `"ab"`, refused[[3]byte]("has 2 bytes")},
		{`"bytes"`, `"12"`, refused[*big.Rat]("big.Rat in Go and bytes")},
		{`{"type":"array","items":"int"}`, `[]`, []int{}},
		{`{"type":"array","items":"int"}`, `[1,2,3]`, refused[[2]int]("has 3 items")},
		{`{"type":"map","values":"int"}`, `{"a":1,"b":2}`, map[string]int{"a": 1, "b": 2}},
		{`{"type":"map","values":"int"}`, `{"x":1}`, refused[x[int]]("in Go and map")},
		{point, `{"x":1}`, map[string]any{"x": int32(1)}},
		{point, `{"x":1}`, struct{ x[int] }{x[int]{1}}},
		{point, `{"x":1}`, refused[time.Time]("time.Time in Go and record")},
		{point, `{"x":1}`, refused[*big.Rat]("big.Rat in Go and record")},
		{point, `{"x":1}`, refused[struct{ Y int }](`lacks field "Y"`)},
		{cents, `-12.50`, big.NewRat(-25, 2)},
		{cents, `0.05`, "0.05"},
		{cents, `12.50`, json.Number("12.50")},
		{cents, `0.10`, 0.1},
		{cents, `12.00`, 12},
		{cents, `12.50`, refused[int64]("cannot hold")},
		{cents, `12345678901234567890.12`, refused[float64]("cannot hold")},
		{cents, `12345678901234567890.12`, refused[*big.Float]("would round")},
		{`"string"`, `"null"`, refused[json.Number]("does not fit")},
		{`"string"`, `"0x10"`, refused[*big.Int]("does not fit")},
		{anyScale, `-12.50`, "-12.50"},
		{anyScale, `0.001`, big.NewRat(1, 1000)},
		{variable, `12.345`, big.NewRat(12345, 1000)},
		{variable, `-0.0010`, "-0.0010"},
		{with("long", "timestamp-micros"), `"1969-12-31T23:59:59.999Z"`, at},
		{with("long", "timestamp-micros"), `"1969-12-31T23:59:59.999Z"`, int64(-1000)},
		{with("long", "timestamp-millis"), `9223372036854775807`, refused[string]("no standard text form")},
		{with("long", "local-timestamp-nanos"), `"1969-12-31T23:59:59.999"`, at},
		{with("int", "date"), `"1969-12-31"`, at.Truncate(day)},
		{with("int", "date"), `"1969-12-31"`, refused[time.Duration]("in Go and date")},
		{with("int", "time-millis"), `"09:30:00.5"`, 9*time.Hour + 30*time.Minute + time.Second/2},
		{with("int", "time-millis"), `"09:30:00"`, refused[time.Time]("in Go and time-millis")},
		{with("string", "uuid"), `"01000000-0000-0000-0000-000000000000"`, [16]byte{1}},
		{`{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, `"01000000-0000-0000-0000-000000000000"`, "01000000-0000-0000-0000-000000000000"},
		{`{"type":"fixed","name":"D","size":12,"logicalType":"duration"}`, `"P1M2DT3.004S"`, library.Duration{Months: 1, Days: 2, Milliseconds: 3004}},
		{debezium("long", "MicroTimestamp"), `"1969-12-31T23:59:59.999"`, at},
		{debezium("long", "MicroTimestamp"), `"infinity"`, "infinity"},
		{debezium("long", "MicroTimestamp"), `"infinity"`, refused[time.Time]("make the field a string")},
		{debezium("string", "ZonedTimestamp"), `"1969-12-31T23:59:59.999Z"`, at},
		{debezium("string", "IsoDate"), `"1969-12-31Z"`, at.Truncate(day)},
		{debezium("long", "MicroDuration"), `"-1.5s"`, -1500 * time.Millisecond},
		{debezium("long", "MicroDuration"), `9223372036854775807`, refused[time.Duration]("cannot hold")},
	} {
		schema := parse(t, c.schema)
		data, err := schema.FromJSON([]byte(c.json))
		if text, showErr := schema.ToJSON(data); err != nil || showErr != nil || strings.Replace(string(text), "e+", "e", 1) != c.json {
			t.Errorf("%s in %s is shown as %s, with %v and %v", c.json, c.schema, text, err, showErr)
		}
		goType := reflect.TypeOf(c.want)
		reason := ""
		if r, ok := c.want.(interface{ refusal() (reflect.Type, string) }); ok {
			goType, reason = r.refusal()
		}
		got := reflect.New(goType)
		err = schema.Decoder(goType, Options{})(data, got.Interface())
		wrongError := reason != "" && !strings.Contains(fmt.Sprint(err), reason)
		wrongValue := reason == "" && (err != nil || !reflect.DeepEqual(got.Elem().Interface(), c.want))
		if wrongError || wrongValue {
			t.Errorf("%s in %s is read as the %v %v with %v, want %v", c.json, c.schema, goType, got.Elem(), err, c.want)
		} else if again, err := encodeValue(schema, c.want); reason == "" && !bytes.Equal(again, data) {
			t.Errorf("the %v %v is written to %s as %x with %v, want %x", goType, c.want, c.schema, again, err, data)
		}
	}
}

func encodeValue(schema *Type, v any) ([]byte, error) {
	encode, err := schema.Encoder(reflect.TypeOf(v), nil)
	if err != nil {
		return nil, err
	}
	return encode(nil, pointerTo(reflect.ValueOf(v)).Interface())
}

func TestWritingRoundsOnlyTimes(t *testing.T) {
	type dated struct {
		X time.Time `avro:"x,date"`
	}
	type chain struct {
		X *chain `avro:"x"`
	}
	loop := new(chain)
	loop.X = loop
	record := func(field string) string {
		return `{"type":"record","name":"R","fields":[{"name":"x","type":` + field + `}]}`
	}
	berlin := time.FixedZone("", 3600)
	for _, c := range []struct {
		schema string
		value  any
		want   string // the JSON, or a part of the error
	}{
		{`"int"`, 1 << 31, "cannot hold 2147483648"},
		{`"long"`, uint64(1 << 63), "cannot hold 9223372036854775808"},
		{`"float"`, 0.1, "cannot hold 0.1"},
		{`"double"`, 1<<53 + 1, "cannot hold"},
		{`"string"`, "\xff", "not valid UTF-8"},
		{suit, "C", "not one of the symbols A, B"},
		{cents, "12.345", "needs more: round it"},
		{cents, big.NewRat(1, 3), "no finite decimal form"},
		{`"double"`, *big.NewRat(1, 10), "big.Rat in Go and double"},
		{`["long",` + cents + `]`, big.NewRat(2, 1), `{"bytes":2.00}`},
		{cents, 1e23, "too few digits"},
		{cents, float32(0.1), "0.10"},
		{with("long", "timestamp-millis"), time.Unix(0, 1999999), `"1970-01-01T00:00:00.001Z"`},
		{with("long", "timestamp-nanos"), time.Time{}, "cannot hold"},
		{with("long", "local-timestamp-millis"), time.Date(2026, 1, 2, 0, 0, 0, 0, berlin), `"2026-01-02T00:00:00"`},
		{with("int", "date"), time.Date(2026, 1, 2, 0, 0, 0, 0, berlin), `"2026-01-02"`},
		{with("int", "date"), time.Unix(1, 0), "has a time of day"},
		{record(with("int", "date")), dated{time.Unix(-1, 0).UTC()}, `{"x":"1969-12-31"}`},
		{with("int", "time-millis"), 24 * time.Hour, "is a time of day"},
		{with("long", "time-micros"), -time.Second, "is a time of day"},
		{debezium("long", "MicroTime"), 24 * time.Hour, `"24:00:00"`},
		{debezium("int", "Time"), 1000 * time.Hour, "cannot hold"},
		{with("string", "uuid"), "", "other readers would fail"},
		{`{"type":"record","name":"R","fields":[{"name":"x","type":` + with("string", "uuid") + `,"default":""}]}`, struct{}{}, `{"x":""}`},
		{`"string"`, time.Unix(0, 0).In(time.FixedZone("Monrovia", -2670)), `"1970-01-01T00:00:00Z"`},
		{record(`["null","int","long"]`), x[any]{int64(7)}, `{"x":{"long":7}}`},
		{`[` + point + `,` + record(`"int"`) + `]`, map[string]any{"x": 1}, "fits several branches"},
		{point, map[string]any{"x": 1, "y": 2}, `field "y" of the Go type is not in the schema`},
		{record(`["null","R"]`), *loop, "nested more than"},
	} {
		schema := parse(t, c.schema)
		data, err := encodeValue(schema, c.value)
		text, _ := schema.ToJSON(data)
		wrongValue := err == nil && string(text) != c.want
		wrongError := err != nil && !strings.Contains(err.Error(), c.want)
		if wrongValue || wrongError {
			t.Errorf("a %T in %s is %s with %v, want %s", c.value, c.schema, text, err, c.want)
		}
	}
}

func TestJSONInput(t *testing.T) {
	other := strings.Replace(point, `"P"`, `"Q"`, 1)
	for _, c := range []struct{ schema, json, want string }{
		{cents, `"12.5"`, `12.50`},
		{cents, `1e2`, `100.00`},
		{cents, `12.345`, "needs more"},
		{cents, `"\u0004\u00e2"`, "is not a number"},
		{`["null",` + cents + `]`, `"12.5"`, `12.50`},
		{`"long"`, `1.5`, "cannot hold"},
		{`"long"`, `1e3`, `1000`},
		{`"double"`, `9007199254740993`, "cannot hold"},
		{`"float"`, `1e39`, "cannot hold"},
		{`"float"`, `16777217.0`, "cannot hold"},
		{`"float"`, `1.6777217e7`, "cannot hold"},
		{`"float"`, `1e-60`, "cannot hold"},
		{`"float"`, `0.0e-60`, `0`},
		{`"double"`, `1.9999999999999998E23`, `2e+23`}, // as Java 17 prints it
		{`["null","string",{"type":"map","values":"string"}]`, `{"map":{"string":"x"}}`, `{"map":{"string":"x"}}`},
		{`["null","string",{"type":"map","values":"string"}]`, `{"a":"x"}`, `{"a":"x"}`},
		{`["string",{"type":"record","name":"R","fields":[{"name":"string","type":"string"}]}]`, `{"R":{"string":"x"}}`, `{"R":{"string":"x"}}`},
		{`["null","string","double"]`, `{"double":"NaN"}`, `{"double":"NaN"}`},
		{`["null","double"]`, `"NaN"`, `"NaN"`},
		{`["float","double"]`, `0.1`, `{"double":0.1}`},
		{`["double","long"]`, `7`, `{"long":7}`},
		{`["bytes","string"]`, `"é"`, `{"string":"é"}`},
		{`"bytes"`, `"☃"`, "is not one of them"},
		{with("long", "timestamp-millis"), `"2026-01-02T03:04:05+02:00"`, `"2026-01-02T01:04:05Z"`},
		{with("long", "timestamp-millis"), `"2026-01-02T03:04:05"`, "is not a time such as"},
		{with("long", "timestamp-millis"), `"2026-01-02T03:04:05.0001Z"`, "not precise enough"},
		{with("long", "local-timestamp-millis"), `"2026-01-02T03:04:05+02:00"`, "is not a time such as"},
		{with("int", "date"), `1`, `"1970-01-02"`},
		{with("int", "date"), `20260131`, "would count the days"},
		{with("int", "time-millis"), `"25:00"`, "is a time of day"},
		{with("string", "uuid"), `"nope"`, "other readers would fail"},
		{point, `{"x":1,"y":2}`, `field "y" is not in the schema`},
		{point, `{"x":1,"x":2}`, "duplicate"},
		{point, `{"x":1} 2`, "after top-level value"},
		{point, `{}`, `field "x" is missing`},
		{`[` + point + `,` + other + `]`, `{"x":1}`, `fits both "P" and "Q"`},
		{`[` + point + `,` + other + `]`, `{"Q":{"x":1}}`, `{"Q":{"x":1}}`},
	} {
		schema := parse(t, c.schema)
		data, err := schema.FromJSON([]byte(c.json))
		text, _ := schema.ToJSON(data)
		wrongValue := err == nil && string(text) != c.want
		wrongError := err != nil && !strings.Contains(err.Error(), c.want)
		if wrongValue || wrongError {
			t.Errorf("%s in %s is %s with %v, want %s", c.json, c.schema, text, err, c.want)
		}
	}
}

func TestTags(t *testing.T) {
	type inner struct {
		X int `avro:"x,omitzero"`
	}
	type tagged struct {
		Inner  inner          `avro:",inline"`
		Text   string         `avro:"text,default=a,b"`
		Digits string         `avro:"digits,default=12"`
		Number *float32       `avro:"number,default=0.1"`
		None   *string        `avro:"none,default=null"`
		Amount *big.Rat       `avro:"amount,decimal(10,2),default=1.5"`
		At     time.Time      `avro:"at,timestamp-micros,default=1000000"`
		List   []int          `avro:"list,default=[]"`
		Map    map[string]int `avro:"map,default={}"`
		Old    bool           `avro:"new,alias=[older,old]"`
		Hidden int            `avro:"-"`
	}
	schema := parse(t, `{"type":"record","name":"R","fields":[{"name":"x","type":["null","int"]},{"name":"old","type":"boolean"}]}`)
	var got tagged
	err := cmp.Or(Options{}.CheckTags(reflect.TypeOf(got)), schema.Decoder(reflect.TypeOf(got), Options{})([]byte{0, 1}, &got))
	want := tagged{inner{}, "a,b", "12", new(float32(0.1)), nil, big.NewRat(3, 2), time.Unix(1, 0).UTC(), []int{}, map[string]int{}, true, 0}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v", got, err)
	}
}

// The bytes are those of BigDecimalConversion in Apache Avro 1.12 for Java.
func TestBigDecimalsOfJava(t *testing.T) {
	schema := parse(t, anyScale)
	for number, java := range map[string]string{"12.5": "027d02", "-0.001": "02ff06", "0": "020000", "1e3": "020105",
		"123456789012345678901234567.890": "1a018ee90ff6c373e0ee4e3f0ad206"} {
		data, err := schema.FromJSON([]byte(number))
		var got big.Rat
		err = cmp.Or(err, schema.Decoder(ratType, Options{})(data, &got))
		if want, _ := new(big.Rat).SetString(number); err != nil || fmt.Sprintf("%x", data[1:]) != java || got.Cmp(want) != 0 {
			t.Errorf("%s is %x, and returns as %v with %v", number, data, &got, err)
		}
	}
	if text, err := schema.ToJSON(appendBytes(nil, "12.5")); err == nil {
		t.Errorf("a text is shown as %s", text)
	}
}

func TestLeadingZerosAreNotOctal(t *testing.T) {
	var got big.Int
	if err := stringType.Decoder(bigIntType, Options{})(appendBytes(nil, "010"), &got); err != nil || got.Int64() != 10 {
		t.Errorf("got %v and %v", &got, err)
	}
}

// A pointer or a default must not hide a value that the record has under another name.
func TestFieldsWithOtherNames(t *testing.T) {
	const renamed, snake = `{"name":"ccy","aliases":["currency"],"type":"string"}`, `{"name":"user_id","type":"string"}`
	type defaulted struct {
		Currency string `avro:"currency,default=EUR"`
	}
	type both struct {
		Old *string `avro:"currency"`
		New *string `avro:"ccy"`
	}
	type twins struct {
		UserID *string
		Old    string `avro:"user_id"`
	}
	for _, c := range []struct {
		field string
		to    any
		want  string // the JSON, or a part of the error
	}{
		{renamed, new(defaulted), `{"Currency":"x"}`},
		{renamed, new(both), `{"Old":null,"New":"x"}`},
		{snake, new(struct{ UserID *string }), `field "UserID" is not in the schema, but "user_id" is`},
		{snake, new(twins), `{"UserID":null,"Old":"x"}`},
		{snake, new(struct{ Other *string }), `{"Other":null}`},
	} {
		schema := parse(t, `{"type":"record","name":"R","fields":[`+c.field+`]}`)
		err := schema.Decoder(reflect.TypeOf(c.to).Elem(), Options{})(appendBytes(nil, "x"), c.to)
		text, _ := json.Marshal(c.to)
		wrongValue := err == nil && string(text) != c.want
		wrongError := err != nil && !strings.Contains(err.Error(), c.want)
		if wrongValue || wrongError {
			t.Errorf("a %T gets %s with %v, want %s", c.to, text, err, c.want)
		}
	}
	type misspelled struct {
		Note *string `avro:"memo,aliases=note"`
	}
	if err := (Options{}).CheckTags(reflect.TypeFor[x[[]misspelled]]()); !strings.Contains(fmt.Sprint(err), `"x.memo" has the unknown option "aliases=note"`) {
		t.Errorf("the error for a misspelled option is %v", err)
	}
}

func TestFewBytesCauseLittleWork(t *testing.T) {
	doubling := `{"type":"record","name":"R0","fields":[]}`
	for i := range 60 {
		doubling = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s,"default":{}},{"name":"b","type":"R%d","default":{}}]}`, i+1, doubling, i)
	}
	huge := binary.AppendVarint(nil, math.MinInt64)
	for text, data := range map[string][]byte{
		doubling:                          nil,
		`{"type":"array","items":"null"}`: append(huge, 0, 0),
		`"bytes"`:                         huge,
		`{"type":"record","name":"R","fields":[{"name":"r","type":"R","default":{}}]}`: nil,
		`{"type":"array","items":` + variable + `}`:                                    append(binary.AppendVarint(nil, 1000), bytes.Repeat([]byte{0x80, 0x80, 0x10, 2, 1}, 1000)...),
	} {
		schema := parse(t, text)
		_, shown := schema.ToJSON(data)
		_, written := schema.FromJSON([]byte(`{}`))
		if read := schema.Decoder(reflect.TypeFor[any](), Options{})(data, new(any)); shown == nil || written == nil || read == nil {
			t.Errorf("%.80s: the errors are %v, %v and %v", text, shown, written, read)
		}
	}
}

type sample struct {
	B    bool
	I    int32
	L    int64
	D    float64
	S    string
	Raw  []byte
	Four [4]byte
	List []*int64
	Map  map[string][]string
	Next *x[int32]
}

// TestAsAnotherLibrary also reads damaged data, which must not panic.
func TestAsAnotherLibrary(t *testing.T) {
	const text = `{"type":"record","name":"S","fields":[{"name":"B","type":"boolean"},{"name":"I","type":"int"},{"name":"L","type":"long"},
		{"name":"D","type":"double"},{"name":"S","type":"string"},{"name":"Raw","type":"bytes"},{"name":"Four","type":{"type":"fixed","name":"F","size":4}},
		{"name":"List","type":{"type":"array","items":["long","null"]}},{"name":"Map","type":{"type":"map","values":{"type":"array","items":"string"}}},
		{"name":"Next","type":["null",` + point + `]}]}`
	ours := parse(t, text)
	theirs := library.MustParse(text)
	decode := ours.Decoder(reflect.TypeFor[sample](), Options{})
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.Make[sample]().Draw(t, "value")
		want, _ := json.Marshal(value)
		written, err := encodeValue(ours, value)
		other, otherErr := theirs.Encode(value)
		var a, b sample
		_, readErr := theirs.Decode(written, &a)
		if err := cmp.Or(err, otherErr, readErr, decode(other, &b)); err != nil {
			t.Fatal(err)
		}
		empty := strings.NewReplacer(`[]`, "null", `{}`, "null", `""`, "null")
		for _, back := range []sample{a, b} {
			if got, _ := json.Marshal(back); empty.Replace(string(got)) != empty.Replace(string(want)) {
				t.Fatalf("%s returns as %s", want, got)
			}
		}
		written[rapid.IntRange(0, len(written)-1).Draw(t, "place")] = rapid.Byte().Draw(t, "damage")
		_ = decode(written, new(sample))
		if text, err := ours.ToJSON(written); err == nil && !json.Valid(text) {
			t.Fatalf("%x is shown as %s", written, text)
		}
	})
}
