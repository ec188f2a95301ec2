package program

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/entity/follow"
)

// flagGroup is a section of --help.
type flagGroup struct {
	title string
	flags []string
}

// commonFlags are the flags that --help describes.
var commonFlags = flagGroup{"Common options", []string{"bootstrap", "data-dir", "until-end", "reset", "plan", "http", "console"}}

// otherFlags lists this package's remaining flags by task. --help only names them, and --help=all describes them.
var otherFlags = []flagGroup{
	{"Connect and listen", []string{"command-config", "profile", "create-topics", "listen", "console-exclude-topics"}},
	{"Deploy a change", []string{"drain", "rescale"}},
	{"Try a change", []string{"replay", "replay-topics", "replay-timeout", "diff", "diff-tolerance", "diff-examples"}},
	{"Recover", []string{"yes", "restart-source", "accept-lost-records", "accept-duplicates-in", "allow-topic"}},
	{"Back up or move the app", []string{"save", "retire", "restore", "backup", "restore-time", "restore-accept-loss", "export-events", "import-events"}},
	{"Set up the query port", []string{"query-listen", "query-advertise", "query-keystore", "query-truststore"}},
}

// help prints the flags that apply to a program.
type help struct {
	flags *flag.FlagSet
	// plan is nil if the topology is unknown, because it depends on the program's own flags or has mistakes.
	plan *plan.Physical
	all  bool // set for --help=all
}

// applies reports whether a flag can have an effect on the program. If that depends on an unknown topology, only --help=all shows the flag.
func (h help) applies(name string) bool {
	switch name {
	case "listen", "backup", "restore-time", "restore-accept-loss", "console", "console-exclude-topics":
		return !isProduction
	case "until-end":
		return h.plan == nil || !hasFiniteInput(h.plan)
	case "restart-source":
		return h.mayHave(func(p *plan.Physical) bool { return len(p.Feeds) > 0 })
	case "export-events", "import-events":
		mayHaveVault := follow.RegisteredTransfer() != nil
		return mayHaveVault || h.mayHave(func(p *plan.Physical) bool { return len(p.Entities) > 0 })
	}
	return true
}

func (h help) mayHave(has func(*plan.Physical) bool) bool {
	if h.plan == nil {
		return h.all
	}
	return has(h.plan)
}

// print prints the program's own flags, then the common flags, and then the others.
func (h help) print(w io.Writer) {
	fmt.Fprintf(w, "Usage: %s [options]\n", h.flags.Name())
	h.describe(w, h.ownFlags())
	h.describe(w, commonFlags)
	if !h.all {
		fmt.Fprint(w, "\nMore options, which --help=all describes:\n")
	}
	for _, group := range otherFlags {
		if h.all {
			h.describe(w, group)
		} else {
			printColumns(w, group.title, "--"+strings.Join(h.applicable(group), " --"))
		}
	}
}

// ownFlags returns the flags that the program has registered, which are those without a group.
func (h help) ownFlags() flagGroup {
	groups := append([]flagGroup{commonFlags}, otherFlags...)
	own := flagGroup{title: "Options of this program"}
	h.flags.VisitAll(func(f *flag.Flag) {
		if !slices.ContainsFunc(groups, func(g flagGroup) bool { return slices.Contains(g.flags, f.Name) }) {
			own.flags = append(own.flags, f.Name)
		}
	})
	return own
}

func (h help) applicable(group flagGroup) []string {
	return slices.DeleteFunc(slices.Clone(group.flags), func(name string) bool { return !h.applies(name) })
}

func (h help) describe(w io.Writer, group flagGroup) {
	if len(group.flags) > 0 {
		fmt.Fprintf(w, "\n%s:\n", group.title)
	}
	for _, name := range h.applicable(group) {
		f := h.flags.Lookup(name)
		value, usage := flag.UnquoteUsage(f)
		if !slices.Contains([]string{"", "false", "0", "0s"}, f.DefValue) {
			usage += " (default: " + f.DefValue + ")"
		}
		printColumns(w, strings.TrimSpace("--"+name+" "+value), usage)
	}
}

// printColumns prints a label, and a text that is wrapped in a second column.
func printColumns(w io.Writer, label, text string) {
	const column, width = 30, 100
	line := "  " + label
	if len(line) >= column {
		fmt.Fprintln(w, line)
		line = ""
	}
	for word := range strings.FieldsSeq(text) {
		if len(line)+len(word) >= width {
			fmt.Fprintln(w, line)
			line = ""
		}
		line = fmt.Sprintf("%-*s %s", column, line, word)
	}
	fmt.Fprintln(w, line)
}
