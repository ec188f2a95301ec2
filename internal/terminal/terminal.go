// Package terminal detects terminals, asks the user for confirmation, and handles Ctrl-C.
package terminal

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Is reports whether a reader or writer is a terminal.
func Is(file any) bool {
	f, ok := file.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Confirm asks a question and reports whether the user answered yes. If the input isn't a terminal, it returns false
// without asking. It also returns false at EOF, or when ctx is done, so that a command that catches Ctrl-C doesn't
// hang. The pending read can't be interrupted, so don't use the reader again after a cancellation.
func Confirm(ctx context.Context, in io.Reader, out io.Writer, question string) bool {
	if !Is(in) {
		return false
	}
	fmt.Fprintf(out, "%s [y/N] ", question)
	answered := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n')
		answered <- line
	}()
	var line string
	select {
	case line = <-answered:
	case <-ctx.Done():
	}
	if !strings.HasSuffix(line, "\n") {
		fmt.Fprintln(out)
	}
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes"
}
