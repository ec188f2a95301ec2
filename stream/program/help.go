package program

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// flagGroup is a section of --help.
type flagGroup struct {
	title string
	flags []string
}

// flagGroups lists this package's flags by task, with the common ones first.
var flagGroups = []flagGroup{
	{"Run the app", []string{"bootstrap", "command-config", "profile", "data-dir", "until-end", "create-topics", "listen"}},
	{"Watch it", []string{"http", "console", "console-exclude-topics"}},
	{"Deploy a change", []string{"plan", "drain", "rescale"}},
	{"Start over or recover", []string{"reset", "yes", "restart-source", "accept-lost-records", "accept-duplicates-in", "allow-topic"}},
	{"Try a change on recorded input", []string{"replay", "replay-topics", "replay-timeout", "diff", "diff-tolerance", "diff-examples"}},
	{"Back up or move the app", []string{"backup", "save", "retire", "restore", "restore-time", "restore-accept-loss", "export-events", "import-events"}},
	{"Set up the query port", []string{"query-listen", "query-advertise", "query-keystore", "query-truststore"}},
}

// printHelp prints the program's own flags, which are those without a group, and then the groups.
func printHelp(w io.Writer, flags *flag.FlagSet) {
	own := flagGroup{title: "Options of this program"}
	flags.VisitAll(func(f *flag.Flag) {
		if !slices.ContainsFunc(flagGroups, func(g flagGroup) bool { return slices.Contains(g.flags, f.Name) }) {
			own.flags = append(own.flags, f.Name)
		}
	})
	fmt.Fprintf(w, "Usage: %s [options]\n", flags.Name())
	for _, group := range append([]flagGroup{own}, flagGroups...) {
		if len(group.flags) > 0 {
			fmt.Fprintf(w, "\n%s:\n", group.title)
		}
		for _, name := range group.flags {
			printFlag(w, flags.Lookup(name))
		}
	}
}

// printFlag prints a flag, with its description wrapped in a second column.
func printFlag(w io.Writer, f *flag.Flag) {
	const column, width = 30, 100
	value, usage := flag.UnquoteUsage(f)
	if !slices.Contains([]string{"", "false", "0", "0s"}, f.DefValue) {
		usage += " (default: " + f.DefValue + ")"
	}
	line := strings.TrimRight("  --"+f.Name+" "+value, " ")
	if len(line) >= column {
		fmt.Fprintln(w, line)
		line = ""
	}
	for word := range strings.FieldsSeq(usage) {
		if len(line)+len(word) >= width {
			fmt.Fprintln(w, line)
			line = ""
		}
		line = fmt.Sprintf("%-*s %s", column, line, word)
	}
	fmt.Fprintln(w, line)
}
