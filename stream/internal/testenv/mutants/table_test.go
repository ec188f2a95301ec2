package main

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// Only .ci/proof hunts the mutants. These tests notice at once if a change of the code has broken one.

const advice = `The code around a mutant has changed. Find the mutant's row in this package's table_*.go, and change its edits so
that they plant the same bug in the new code. Then check that the bug is still caught:

	go run ./stream/internal/testenv/mutants --only NAME

Delete the row only if the bug can no longer be made.`

func TestEditsApply(t *testing.T) {
	if _, err := plant(root(t), mutants); err != nil {
		t.Errorf("%v\n\n%s", err, advice)
	}
}

func TestRowsAreComplete(t *testing.T) {
	root := root(t)
	names := map[string]bool{}
	for _, m := range mutants {
		if names[m.name] {
			t.Errorf("two mutants are named %s", m.name)
		}
		names[m.name] = true
		if m.name == "" || m.bug == "" || m.caughtBy == nil {
			t.Errorf("mutant %q needs a name, a description and a check that catches it", m.name)
		}
		if !slices.ContainsFunc(m.edits, func(e edit) bool { return strings.Contains(e.new, "$bug") }) {
			t.Errorf("mutant %s can't be switched on: use $bug in one of its edits", m.name)
		}
		if by, ok := m.caughtBy.(test); ok && !hasTest(t, filepath.Join(root, by.pkg), by.name) {
			t.Errorf("mutant %s: %s has no %s: name the test that catches the mutant now", m.name, by.pkg, by.name)
		}
	}
}

// TestEditsTypeCheck checks each edited package against the compiled, unedited packages that it imports. An ordinary
// build has left those in the cache, so this is much faster than compiling the overlay.
func TestEditsTypeCheck(t *testing.T) {
	slow.Extra(t)
	files, err := plant(root(t), mutants)
	if err != nil {
		t.Skip("TestEditsApply reports the edits that don't apply")
	}
	edited := map[string][]string{} // the overlay's files, by directory
	for path := range files {
		dir := filepath.Dir(path)
		edited[dir] = append(edited[dir], filepath.Base(path))
	}
	packages := listPackages(t, slices.Sorted(maps.Keys(edited)))
	positions := token.NewFileSet()
	config := types.Config{
		Importer: importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) }),
	}
	for path, p := range packages {
		if edited[p.Dir] == nil {
			continue
		}
		names := slices.Concat(p.GoFiles, edited[p.Dir])
		slices.Sort(names)
		var parsed []*ast.File
		for _, name := range slices.Compact(names) {
			parsed = append(parsed, parse(t, positions, files, filepath.Join(p.Dir, name)))
		}
		if _, err := config.Check(path, positions, parsed, nil); err != nil {
			t.Errorf("with the mutants' edits: %v\n\n%s", err, advice)
		}
	}
}

func root(t *testing.T) string {
	t.Helper()
	root, err := repositoryRoot()
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// hasTest reports whether the package in dir declares a test. It ignores the name of a subtest.
func hasTest(t *testing.T, dir, name string) bool {
	t.Helper()
	function, _, _ := strings.Cut(name, "/")
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(paths, func(path string) bool {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Contains(source, []byte("func "+function+"("))
	})
}

// listedPackage is a part of the output of "go list".
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// listPackages returns the packages in dirs and their dependencies, by import path.
func listPackages(t *testing.T, dirs []string) map[string]listedPackage {
	t.Helper()
	command := exec.Command("go", append([]string{"list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles"}, dirs...)...)
	command.Stderr = t.Output()
	output, err := command.Output()
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string]listedPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages[p.ImportPath] = p
	}
	return packages
}

// parse parses the overlay's version of a file, or the file on disk if the overlay has none.
func parse(t *testing.T, positions *token.FileSet, files overlay, path string) *ast.File {
	t.Helper()
	var source any
	if edited, ok := files[path]; ok {
		source = edited
	}
	file, err := parser.ParseFile(positions, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}
