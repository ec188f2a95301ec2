package generate

import (
	"go/parser"
	"go/token"
	"slices"
	"testing"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

func TestShrinkerKeepsOnlyWhatFails(t *testing.T) {
	// The fault is in any Distinct that passes on two records with a key.
	fails := func(c Case) bool {
		for id, records := range model.Run(c.Program, c.Events()) {
			if c.Program[id].Op == model.Distinct && len(slices.DeleteFunc(records, func(r model.Record) bool { return r.Key == "" })) > 1 {
				return true
			}
		}
		return false
	}
	seed := uint64(0)
	for len(New(seed).Program) < 10 || !fails(New(seed)) {
		seed++
	}
	c := New(seed).shrink(fails)
	test := c.GoTest("Small")
	if !fails(c) || len(c.Program) > 5 || len(c.Input) > 2 || c.Schedule != 0 {
		t.Errorf("seed %d shrinks to\n%s", seed, test)
	}
	if _, err := parser.ParseFile(token.NewFileSet(), "", "package generate\n"+test, 0); err != nil {
		t.Errorf("%v:\n%s", err, test)
	}
}
