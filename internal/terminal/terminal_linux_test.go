package terminal_test

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/internal/testenv/pty"
)

// typed returns a pseudo-terminal on which a person has typed these keys.
func typed(t *testing.T, keys string) *os.File {
	t.Helper()
	keyboard, in := pty.Open(t)
	if _, err := keyboard.WriteString(keys); err != nil {
		t.Fatal(err)
	}
	return in
}

func TestConfirm(t *testing.T) {
	for keys, want := range map[string]bool{"y\n": true, " Yes\n": true, "n\n": false, "\n": false, "\x04": false} {
		var out strings.Builder
		if got := terminal.Confirm(t.Context(), typed(t, keys), &out, "Sure?"); got != want || !strings.HasPrefix(out.String(), "Sure? [y/N] ") {
			t.Errorf("the keys %q mean %v after the question %q", keys, got, &out)
		}
	}
	var out strings.Builder
	if terminal.Confirm(t.Context(), strings.NewReader("y\n"), &out, "Sure?") || out.Len() > 0 {
		t.Errorf("a pipe was asked %q, or has answered", &out)
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	if terminal.Confirm(interrupted, typed(t, "y"), &out, "Sure?") {
		t.Error("an interruption means yes")
	}
}
