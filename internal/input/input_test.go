package input

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadFileUpToTheLimit(t *testing.T) {
	name := filepath.Join(t.TempDir(), "settings")
	if err := os.WriteFile(name, make([]byte, 2048), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := ReadFile(name, 2048); err != nil || len(data) != 2048 {
		t.Errorf("read %d bytes: %v", len(data), err)
	}
	if _, err := ReadFile(name, 1024); err == nil || err.Error() != name+" is larger than the limit of 1 KiB: make it smaller" {
		t.Errorf("the error is %v", err)
	}
}

func TestReadAllEndsForEndlessInput(t *testing.T) {
	if _, err := ReadAll(rand.Reader, "the body", 1<<20); err == nil || !strings.Contains(err.Error(), "1 MiB") {
		t.Errorf("the error is %v", err)
	}
}

func TestCheckDepth(t *testing.T) {
	for text, depth := range map[string]int{
		`[[],[],[],[]]`:         2,
		`{"a":[{"b":1}]}`:       3,
		`["[[[[{{{{"]`:          1,
		`["\"[[[[",["]]]"]]`:    2,
		`["\\",[["]]]]",[1]]]]`: 4,
		`[[[[`:                  4,
	} {
		if err := CheckDepth([]byte(text), "it", depth); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if CheckDepth([]byte(text), "it", depth-1) == nil {
			t.Errorf("%s passes a limit of %d", text, depth-1)
		}
	}
}

func TestIndentLeavesDeepValuesAlone(t *testing.T) {
	deep := strings.Repeat("[", 9000) + strings.Repeat("]", 9000)
	for text, want := range map[string]string{`{"a":1}`: "{\n  \"a\": 1\n}", deep: deep} {
		if got, err := Indent([]byte(text)); err != nil || string(got) != want {
			t.Errorf("got %.100s: %v", got, err)
		}
	}
}
