package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// test hunts a mutant with a package's test. Use it if the simulator misses the mutant or needs many seeds, for example
// because its producers are seldom idle.
type test struct {
	pkg  string // relative to the repository's root
	name string
	flag string // an optional flag for the test binary
}

func (t test) hunt(r *runner, mutant string) (string, error) {
	if output, err := t.run(r); err != nil {
		return "", fmt.Errorf("%s FAILS WITHOUT A MUTANT: %w\n%s", t.name, err, output)
	}
	defer switchOn(mutant)()
	if output, err := t.run(r); err == nil || !strings.Contains(output, "--- FAIL: "+t.name) {
		return "", fmt.Errorf("NOT CAUGHT by %s\n%s", t.name, output)
	}
	return t.name, nil
}

func (t test) measure(*runner, string, int) string {
	return "not measured: " + t.name + " takes no seed"
}

func (t test) run(r *runner) (output string, err error) {
	command := exec.Command("go", "test", "-overlay", r.overlay, "-vet=off", "-count=1", "-failfast", "-run", "^"+t.name+"$", module+t.pkg)
	if t.flag != "" {
		command.Args = append(command.Args, t.flag)
	}
	command.Env = append(os.Environ(), "LEAT_TEST_SLOW=1")
	combined, err := command.CombinedOutput()
	return strings.TrimSpace(string(combined)), err
}
