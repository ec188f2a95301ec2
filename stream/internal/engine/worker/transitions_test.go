package worker

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommentHasTheTable keeps the table in the package comment equal to the one that runs.
func TestCommentHasTheTable(t *testing.T) {
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, row := range regexp.MustCompile(`(?m)^//\t\d+  .*`).FindAllString(string(text), -1) {
		got = append(got, regexp.MustCompile(`  +`).ReplaceAllString(row[3:], " | "))
	}
	for i, row := range transitions {
		var from []string
		for _, s := range row.from {
			from = append(from, s.String())
		}
		want = append(want, fmt.Sprintf("%d | %s | %s | %s | %s | %s", i+1, cmp.Or(strings.Join(from, ", "), "any"), row.cause, row.to, row.task, row.action))
	}
	if !slices.Equal(got, want) {
		t.Errorf("doc.go has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
