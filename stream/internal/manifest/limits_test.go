package manifest

import (
	"fmt"
	"strings"
	"testing"
)

// Version 0.3 had the same limits for reading, so every app that it could run still passes.
func TestWriterAndReaderAgreeOnTheLimits(t *testing.T) {
	empty, err := (&Manifest{Format: Format, App: "app"}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	withCommas := func(count int) *Manifest {
		m := &Manifest{Format: Format, App: "app"}
		m.Dropped = make([]string, count-strings.Count(string(empty), ","))
		return m
	}
	withOperators := func(count int) *Manifest {
		m := &Manifest{Format: Format, App: "app"}
		for i := range count {
			m.Operators = append(m.Operators, Operator{Name: fmt.Sprint("o", i)})
		}
		return m
	}
	for name, c := range map[string]struct {
		manifest *Manifest
		fits     bool
	}{
		"most elements":      {withCommas(131_072), true},
		"too many elements":  {withCommas(131_073), false},
		"most operators":     {withOperators(10_000), true},
		"too many operators": {withOperators(10_001), false},
	} {
		encoded, err := c.manifest.Encode()
		if err != nil {
			t.Fatal(err)
		}
		_, decodeErr := Decode(encoded)
		isReadable := decodeErr == nil && CheckSize(encoded) == nil
		if _, err := c.manifest.EncodeWithinLimits(); (err == nil) != c.fits || isReadable != c.fits {
			t.Errorf("%s: the writer's error is %v, and the reader accepts it: %v", name, err, isReadable)
		}
	}
}
