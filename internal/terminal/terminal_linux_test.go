package terminal_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/leatlog/leat/internal/terminal"
)

// typed returns a pseudo-terminal on which a person has typed these keys.
func typed(t *testing.T, keys string) *os.File {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("this machine has no pseudo-terminals: %v", err)
	}
	must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	must(err)
	in, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { keyboard.Close(); in.Close() })
	_, err = keyboard.WriteString(keys)
	must(err)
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
