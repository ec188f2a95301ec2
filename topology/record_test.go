package topology

import (
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology/internal/run"
)

// The package casts pointers between the two Record types, so their layouts must match.
func TestRecordHasTheLayoutOfTheRuntime(t *testing.T) {
	outer := reflect.TypeFor[Record[byte, string]]()
	inner := reflect.TypeFor[run.Record[byte, string]]()
	if outer.NumField() != inner.NumField() {
		t.Fatalf("Record has %d fields, and run.Record %d", outer.NumField(), inner.NumField())
	}
	for i := range outer.NumField() {
		if a, b := outer.Field(i), inner.Field(i); !strings.EqualFold(a.Name, b.Name) || a.Type != b.Type || a.Offset != b.Offset {
			t.Errorf("field %d is %s %v in Record, but %s %v in run.Record", i, a.Name, a.Type, b.Name, b.Type)
		}
	}
}
