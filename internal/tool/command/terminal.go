package command

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/terminal"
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
	if w, ok := out.(*printable.Writer); ok && !IsTerminal(w) {
		return w.To
	}
	return out
}

// IsTerminal reports whether a command's output goes to a terminal, where a person will read it.
func IsTerminal(out io.Writer) bool {
	if w, ok := out.(*printable.Writer); ok {
		out = w.To
	}
	return terminal.Is(out)
}
