package console

import (
	"runtime"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/record"
)

func sampleFilterInput() *filterInput {
	return &filterInput{Partition: 2, Record: record.Record{Offset: 40, Timestamp: 1700000000000, Key: []byte{0, 0, 0, 7},
		Value:   []byte(`{"id":9007199254740993,"total":99.5,"note":null,"paid":true,"items":[{"sku":"A-1"},{"sku":"B \u00e9"}]}`),
		Headers: []record.Header{{Key: "leat.app", Value: []byte("shop")}}}}
}

func TestFilter(t *testing.T) {
	for want, expressions := range map[bool][]string{
		true: {``, `shop`, `"A-1"`, `key == 7`, `value.total<100`, `value.total >= 99.5`, `value.id == 9007199254740993`, `value.paid = true`,
			`value.items[1].sku == "B é"`, `value.note == null`, `value.missing != 1`, `header.leat.app contains ho`, `value matches 'A-\d'`,
			`offset == 40 or offset == 1 and partition == 0`, `not (offset > 40 OR partition != 2)`, `timestamp == "2023-11-14 22:13:20"`},
		false: {`Shop`, `key > 10`, `value.total < "100"`, `value.id == 9007199254740992`, `value.missing < 1`, `value.paid < 1`, `value.sku == A-1`,
			`value.items[2] != null`, `value.note == "null"`, `value == null`, `header.app == shop`, `(offset == 40 or offset == 1) and partition == 0`, `timestamp > 2024-01-01`},
	} {
		for _, expression := range expressions {
			if f, err := parseFilter(expression); err != nil || f(sampleFilterInput()) != want {
				t.Errorf("%s is not %v: %v", expression, want, err)
			}
		}
	}
}

func TestFilterMistakes(t *testing.T) {
	for expression, want := range map[string]string{
		`total > 1`: "unknown field", `key ==`: "ends too early", `(a`: "parenthesis", `"a`: "quote", `a b`: "join conditions", `key == == 1`: "unexpected",
		`key matches "("`: "missing closing", `key matches 'a{999}b{999}'`: "too complex", `timestamp > noon`: "invalid time", strings.Repeat("(", 1001): "too long",
	} {
		if _, err := parseFilter(expression); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", expression, err, want)
		}
	}
}

func FuzzFilter(f *testing.F) {
	f.Add(`not value.items[0].sku matches 'A' or (key <= 1 and "x")`, sampleFilterInput().Value)
	f.Fuzz(func(t *testing.T, expression string, value []byte) {
		r := sampleFilterInput()
		r.Value = value
		selects, err := parseFilter(expression)
		if opposite, oppositeErr := parseFilter("not (" + expression + ")"); err == nil && oppositeErr == nil && selects(r) == opposite(r) {
			t.Error("the negation has the same result")
		}
	})
}

func TestCostOfRegularExpressions(t *testing.T) {
	if _, err := parseFilter(strings.Repeat(`value matches '.{900}x' or `, 30) + "x"); err == nil {
		t.Error("each regular expression has the whole limit for itself")
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := parseFilter("value matches '(" + strings.Repeat("a", 950) + "){1000}'")
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; err == nil || used > 8<<20 {
		t.Errorf("a large repetition takes %d MiB: %v", used>>20, err)
	}
}

func TestMatchCanBeCanceled(t *testing.T) {
	f, err := parseFilter("value matches 'b$'")
	if err != nil {
		t.Fatal(err)
	}
	for _, canceled := range []bool{false, true} {
		r := sampleFilterInput()
		r.Value = []byte(strings.Repeat("a", 64<<10) + "b")
		r.Canceled = func() bool { return canceled }
		if reachedEnd := f(r); reachedEnd == canceled {
			t.Errorf("canceled: %v, read to the end: %v", canceled, reachedEnd)
		}
	}
}
