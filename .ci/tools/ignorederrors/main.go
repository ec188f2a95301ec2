// Command ignorederrors runs errcheck on the Go code that is new since a commit, including tests and uncommitted files.
//
//	go run -C .ci/tools ./ignorederrors [-since COMMIT] [DIRECTORY...]
//
// A directory is relative to the repository's root, and includes its subdirectories. The default is the whole repository.
//
// Assigning an error to _ counts as ignoring it. If an error can't matter, assign it to _ or defer the call, and give the
// reason in a comment at the end of that line.
package main

import (
	"errors"
	"flag"
	"fmt"
	"go/build"
	"go/scanner"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kisielk/errcheck/errcheck"
	"golang.org/x/tools/go/packages"
)

// firstCommit is version 0.3.0. The code in that commit was written without this check.
const firstCommit = "e6fc2a3bd7729f7a48f60c7372151fec9f2370a7"

// printing lists functions that need no check besides errcheck's own list. A command has nowhere to report that it can't
// print, and a bufio.Writer returns its first error again from Flush.
var printing = []string{"fmt.Fprint", "fmt.Fprintf", "fmt.Fprintln"}

func main() {
	since := flag.String("since", firstCommit, "check the code that is new since this `commit`")
	flag.Parse()
	findings, err := check(".", *since, flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if len(findings) > 0 {
		fmt.Println(strings.Join(findings, "\n"))
		fmt.Println("these lines ignore an error: handle it, or assign it to _ and give the reason in a comment at the end of the line")
		os.Exit(1)
	}
}

// check returns the new lines that ignore an error, as "file:line: code". Any directory of the repository can be given as
// within. If directories is empty, check covers the whole repository.
func check(within, since string, directories []string) ([]string, error) {
	root, err := git(within, "rev-parse", "--show-toplevel")
	if err != nil {
		return nil, err
	}
	root = strings.TrimSpace(root)
	changes, err := changesSince(root, since)
	if err != nil {
		return nil, err
	}
	fresh := changes.newLines()
	modules, err := packagesByModule(root, fresh, directories)
	if err != nil {
		return nil, err
	}

	var findings []string
	for _, module := range slices.Sorted(maps.Keys(modules)) {
		ignored, err := ignoredErrors(module, modules[module])
		if err != nil {
			return nil, err
		}
		for _, e := range ignored {
			file, err := filepath.Rel(root, e.Pos.Filename)
			if err != nil {
				return nil, err
			}
			if fresh[position{filepath.ToSlash(file), e.Pos.Line}] && !isExplained(e.Line) {
				findings = append(findings, fmt.Sprintf("%s:%d: %s", file, e.Pos.Line, e.Line))
			}
		}
	}
	return slices.Compact(findings), nil
}

// packagesByModule returns the absolute directories of the packages that contain the lines, keyed by their module's directory.
// Loading only these packages keeps the check cheap.
func packagesByModule(root string, lines map[position]bool, directories []string) (map[string][]string, error) {
	changed := map[string]bool{}
	for line := range lines {
		changed[filepath.Dir(line.file)] = true
	}
	modules := map[string][]string{}
	for dir := range changed {
		contains := func(parent string) bool {
			relative, err := filepath.Rel(parent, dir)
			return err == nil && filepath.IsLocal(relative)
		}
		if len(directories) > 0 && !slices.ContainsFunc(directories, contains) {
			continue
		}
		dir := filepath.Join(root, dir)
		_, err := build.ImportDir(dir, 0)
		if _, isExcludedByTags := errors.AsType[*build.NoGoError](err); isExcludedByTags {
			continue
		}
		if err != nil {
			return nil, err
		}
		module := moduleOf(root, dir)
		modules[module] = append(modules[module], dir)
	}
	return modules, nil
}

// moduleOf returns the closest directory from dir up to root that has a go.mod file.
func moduleOf(root, dir string) string {
	for ; dir != root; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}

// ignoredErrors runs errcheck on some packages of a module, and on their tests.
func ignoredErrors(module string, directories []string) ([]errcheck.UncheckedError, error) {
	config := &packages.Config{Dir: module, Tests: true, Mode: packages.NeedName | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo}
	loaded, err := packages.Load(config, directories...)
	if err != nil {
		return nil, err
	}
	checker := errcheck.Checker{Exclusions: errcheck.Exclusions{
		Symbols:        slices.Concat(errcheck.DefaultExcludedSymbols, printing),
		GeneratedFiles: true,
		TypeAssertions: true,
	}}
	var result errcheck.Result
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("package %s doesn't compile: %w", p.ID, p.Errors[0])
		}
		result.Append(checker.CheckPackage(p))
	}
	return result.Unique().UncheckedErrors, nil
}

// isExplained reports whether a line of code visibly discards a result, with _ or defer, and has a comment.
func isExplained(line string) bool {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(line)), []byte(line), nil, scanner.ScanComments)
	discards := false
	for {
		switch _, kind, text := s.Scan(); {
		case kind == token.EOF:
			return false
		case kind == token.COMMENT:
			return discards && strings.Trim(text, "/* ") != ""
		case kind == token.DEFER, kind == token.IDENT && text == "_":
			discards = true
		}
	}
}
