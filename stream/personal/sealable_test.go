package personal

import (
	"fmt"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"
)

func errorOfSeal[T any](t *testing.T, v *Vault, value T) error {
	_, err := v.Seal(t.Context(), "ada", value)
	return err
}

func TestSealRefusesWhatWouldNotComeBack(t *testing.T) {
	v := open(t, inMemory(t))
	type tagged struct {
		Name string `json:"-"`
	}
	for i, err := range []error{
		errorOfSeal(t, v, struct{ name string }{"secret"}),
		errorOfSeal(t, v, []tagged{{"secret"}}),
		errorOfSeal[any](t, v, struct{ Name string }{"secret"}),
		errorOfSeal(t, v, struct{ Extra map[string]any }{map[string]any{"secret": 1}}),
		errorOfSeal(t, v, "secret\xff"),
		errorOfSeal(t, v, math.NaN()),
	} {
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("value %d has the error %v", i, err)
		}
	}
	must(t, errorOfSeal(t, v, struct{ Born time.Time }{time.Now()}))
	must(t, errorOfSeal(t, v, map[string]any{"name": "Ada"}))
	sealed, err := v.Seal(t.Context(), "ada", *big.NewInt(7))
	must(t, err)
	if n, err := v.Open(t.Context(), sealed); err != nil || fmt.Sprint(&n) != "7" {
		t.Errorf("the value is %v (%v)", &n, err)
	}
}
