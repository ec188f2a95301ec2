package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// switchVariable is the environment variable that names the mutant that is switched on.
const switchVariable = "LEAT_CHILD_MUTANT"

// switchSource is the file that the overlay adds to each edited package. It reads the environment on every call, so a
// process can switch mutants while it runs.
const switchSource = `package %s

import "os"

func isMutant(name string) bool { return os.Getenv(%q) == name }
`

// switchOn switches a mutant on, in this process and in those that it starts, until the returned function is called.
func switchOn(mutant string) (switchOff func()) {
	set := func(value string) {
		if err := os.Setenv(switchVariable, value); err != nil {
			panic(err)
		}
	}
	set(mutant)
	return func() { set("") }
}

// repositoryRoot returns the directory of the module that contains the working directory.
func repositoryRoot() (string, error) {
	goMod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the repository: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(goMod))), nil
}

// An overlay holds the contents of edited and added source files, by absolute path.
type overlay map[string]string

// plant applies the edits of all the given mutants. Its error lists every edit that doesn't apply.
func plant(root string, mutants []mutant) (overlay, error) {
	files := overlay{}
	var failures []error
	for _, m := range mutants {
		for _, e := range m.edits {
			if err := files.apply(root, m.name, e); err != nil {
				failures = append(failures, fmt.Errorf("mutant %s: %s: %w", m.name, e.file, err))
			}
		}
	}
	return files, errors.Join(failures...)
}

// apply makes one edit of the named mutant, and adds the switch to the file's package.
func (o overlay) apply(root, name string, e edit) error {
	path := filepath.Join(root, e.file)
	source, isEdited := o[path]
	if !isEdited {
		original, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		source = string(original)
	}
	if n := strings.Count(source, e.old); n != 1 {
		return fmt.Errorf("%q occurs %d times instead of once", e.old, n)
	}
	placeholders := strings.NewReplacer("$old", e.old, "$bug", fmt.Sprintf("isMutant(%q)", name))
	source = strings.Replace(source, e.old, placeholders.Replace(e.new), 1)
	parsed, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		return fmt.Errorf("the edited file doesn't parse: %w", err)
	}
	o[path] = source
	o[filepath.Join(filepath.Dir(path), "is_mutant.go")] = fmt.Sprintf(switchSource, parsed.Name.Name, switchVariable)
	return nil
}

// write stores the overlay in dir, and returns the path to pass to the go command's -overlay flag.
func (o overlay) write(dir string) (string, error) {
	replace := map[string]string{}
	for path, source := range o {
		replacement := filepath.Join(dir, fmt.Sprintf("%d-%s", len(replace), filepath.Base(path)))
		if err := os.WriteFile(replacement, []byte(source), 0o600); err != nil {
			return "", err
		}
		replace[path] = replacement
	}
	index, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, index, 0o600)
}
