package plan_test

import (
	"math"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/serde"
)

type panicking struct{}

func (panicking) MarshalJSON() ([]byte, error) { panic("no") }

func TestText(t *testing.T) {
	for want, v := range map[string]any{
		"grün\n": "grün\n", "0xff61": []byte("\xffa"), "0x1b5b": "\x1b[", "NaN": math.NaN(), `{"A":"<"}`: struct{ A, secret string }{"<", "x"},
		"(func())": func() {}, "(plan_test.panicking)": panicking{}, strings.Repeat("€", 682) + "…": strings.Repeat("€", 10_000),
	} {
		if got := plan.Text(v); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for text, f := range map[string]*plan.RowFormat{
		"-5": plan.NewRowFormat(serde.Int64, serde.Bool), "0xff": plan.NewRowFormat(serde.String, serde.Bool),
		"0xff00": plan.NewRowFormat(serde.Bytes, serde.Bool), `{"A":1}`: plan.NewRowFormat(serde.JSON[struct{ A int }](), serde.Bool),
	} {
		if key, err := f.ParseKey(text); err != nil || f.Key(key) != text {
			t.Errorf("key %q is %q: %v", text, key, err)
		}
	}
}
