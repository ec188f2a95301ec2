package main

import (
	"bytes"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// leat runs a command that needs no broker.
func leat(args ...string) (string, error) {
	root := rootCommand()
	var out bytes.Buffer
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(args)
	err := root.Execute()
	return out.String(), err
}

// parents calls each for c and all its subcommands that have subcommands themselves.
func parents(c *cobra.Command, each func(path []string)) {
	if !c.HasSubCommands() {
		return
	}
	each(strings.Fields(c.CommandPath())[1:])
	for _, sub := range c.Commands() {
		parents(sub, each)
	}
}

func TestUnknownCommandsAreErrors(t *testing.T) {
	n := 0
	parents(rootCommand(), func(path []string) {
		n++
		for _, args := range [][]string{
			append(path[:len(path):len(path)], "nonsense"),
			append(path[:len(path):len(path)], "nonsense", "list"),
			append([]string{"help"}, append(path[:len(path):len(path)], "nonsense")...),
		} {
			out, err := leat(args...)
			if err == nil || !strings.Contains(err.Error(), `unknown command "nonsense" for "leat`) || out != "" {
				t.Errorf("leat %v: %v, output %q", args, err, out)
			}
		}
		if strings.Join(path, " ") == "broker" { // without a subcommand, it runs a broker
			if out, err := leat("broker", "--help"); err != nil || !strings.Contains(out, "leat broker [flags]") {
				t.Errorf("the help of leat broker: %v, %q", err, out)
			}
			return
		}
		heading := "Available Commands:"
		if len(path) == 0 {
			heading = commandGroups[0].title
		}
		if out, err := leat(path...); err != nil || !strings.Contains(out, heading) || strings.Contains(out, "[flags]") {
			t.Errorf("leat %v, without a subcommand, gives %v and %q, want the help", path, err, out)
		}
	})
	if n < 10 {
		t.Errorf("only %d commands have subcommands", n)
	}
}

func TestMistypedCommandsGetSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"topic lst":                          "did you mean `list`?",
		"topic --bootstrap localhost:1 lst":  "did you mean `list`?",
		"topics":                             "did you mean `topic`?",
		"cluster quorum descirbe":            "did you mean `describe`?",
		"help topic lst":                     "did you mean `list`?",
		"completion bsh":                     "did you mean `bash` or `fish` or `zsh`?",
		"topic list orders":                  "use `leat topic list [flags]`",
		"topic describe":                     "use `leat topic describe TOPIC [flags]`",
		"topic describe orders --partitions": "`leat topic describe --help`",
	} {
		if _, err := leat(strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("leat %s: %v, want %s", line, err, want)
		}
	}
}

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		if out, err := leat(arg); err != nil || !strings.HasPrefix(out, "leat ") || !strings.Contains(out, "go1.") {
			t.Errorf("leat %s: %q, %v", arg, out, err)
		}
	}
	revision := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}}
	for _, c := range []struct {
		want string
		info debug.BuildInfo
	}{
		{"v1.2.3, go1.26", debug.BuildInfo{GoVersion: "go1.26", Main: debug.Module{Version: "v1.2.3"}}},
		{"v1.2.3, commit abc, go1.26", debug.BuildInfo{GoVersion: "go1.26", Main: debug.Module{Version: "v1.2.3"}, Settings: revision}},
		{"(devel), go1.26", debug.BuildInfo{GoVersion: "go1.26"}},
	} {
		if got := version(&c.info); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestEveryCommandHasAGroup(t *testing.T) {
	for _, c := range rootCommand().Commands() {
		if c.GroupID == "" {
			t.Errorf("add %q to commandGroups", c.Name())
		}
	}
}
