package cli

import (
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/leatlog/leat/internal/security/printable"
)

// escaping makes commands and their subcommands escape all their output. Any client can choose the
// name of a group, and escape sequences in it would control the terminal of the operator.
func escaping(commands []*cobra.Command) []*cobra.Command {
	for _, c := range commands {
		c.PersistentPreRun = func(c *cobra.Command, _ []string) {
			c.SetOut(&printable.Writer{To: c.OutOrStdout()})
			c.SetErr(&printable.Writer{To: c.ErrOrStderr()})
		}
	}
	return commands
}

// exact returns the output of a command for data, which must reach a file or a pipe unchanged. It
// still escapes for a terminal.
func exact(out io.Writer) io.Writer {
	w, ok := out.(*printable.Writer)
	if !ok {
		return out
	}
	if file, ok := w.To.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return w
	}
	return w.To
}
