package metadata

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// TestSchemaIsDocumented compares docs/reference/metadata.md with the types of changes.
func TestSchemaIsDocumented(t *testing.T) {
	text, err := os.ReadFile("../../../docs/reference/metadata.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if cells := strings.Split(line, "|"); len(cells) == 5 {
			rows[strings.Trim(cells[1], " `")] = cells[2]
		}
	}
	for _, c := range changeTypes {
		row, found := rows[c.kind()]
		if !found {
			t.Errorf("no row tells of %s", c.kind())
			continue
		}
		members := 0
		for _, f := range reflect.VisibleFields(reflect.TypeOf(c).Elem()) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous || name == "type" || name == "-" {
				continue
			}
			members++
			if !strings.Contains(row, fmt.Sprintf("`%s`", name)) {
				t.Errorf("the row of %s does not tell of %s", c.kind(), name)
			}
		}
		if n := strings.Count(row, "`") / 2; n != members {
			t.Errorf("the row of %s tells of %d members, there are %d", c.kind(), n, members)
		}
	}
	if len(rows) != len(changeTypes)+2 { // and the head of the table
		t.Errorf("%d rows, want %d", len(rows)-2, len(changeTypes))
	}
}
