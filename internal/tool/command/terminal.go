package command

import (
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/leatlog/leat/internal/security/printable"
)

// Escaping makes the commands and their subcommands escape control characters in all output. Any client can choose a
// group name, for example, and escape sequences in that name could take over the user's terminal.
func Escaping(commands []*cobra.Command) []*cobra.Command {
	for _, c := range commands {
		c.PersistentPreRun = func(c *cobra.Command, _ []string) {
			c.SetOut(&printable.Writer{To: c.OutOrStdout()})
			c.SetErr(&printable.Writer{To: c.ErrOrStderr()})
		}
	}
	return commands
}

// Exact returns a writer for raw data, which must reach files and pipes unchanged. Output to a terminal is still
// escaped.
func Exact(out io.Writer) io.Writer {
	w, ok := out.(*printable.Writer)
	if !ok {
		return out
	}
	if file, ok := w.To.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return w
	}
	return w.To
}
