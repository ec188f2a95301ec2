// Package terminal talks to the person who has started a command.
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

// Confirm asks a question and reports whether the answer is yes. It does not ask if in is not a terminal. The end of the input
// means no, and so does the end of ctx: a command that catches Ctrl-C would otherwise wait for ever. The read cannot be
// interrupted, so do not read from in after that.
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
