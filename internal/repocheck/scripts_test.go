package repocheck

// These tests compare the scripts and documents with the tests that they run. Otherwise a test could silently stop running,
// because "go test" passes if its pattern matches nothing, and a test ignores a variable that it doesn't know.

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// scripts returns the contents of the files in .ci and of the workflows, keyed by slash-separated path.
func scripts(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, dir := range []string{".ci", ".ci/containers", ".github/workflows"} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries {
			if !entry.IsDir() {
				name := path.Join(dir, entry.Name())
				files[name] = readText(t, name)
			}
		}
	}
	return files
}

// scriptsAndDocuments omits the changelog, which also describes what has been removed.
func scriptsAndDocuments(t *testing.T) map[string]string {
	t.Helper()
	files := scripts(t)
	for _, suffix := range []string{".md", ".py", ".yaml"} {
		maps.Copy(files, filesWithSuffix(t, suffix))
	}
	delete(files, "CHANGELOG.md")
	return files
}

// Each environment variable must appear in a script or a document. The exception is a variable that a test sets for its own
// child process, whose name starts with LEAT_CHILD_.
func TestVariablesAreReadAndUsed(t *testing.T) {
	t.Chdir(repositoryRoot)
	variable := regexp.MustCompile(`LEAT_\w+`)
	literal := regexp.MustCompile(`"(LEAT_\w+)"`)

	sources := filesWithSuffix(t, ".go")
	delete(sources, "internal/repocheck/scripts_test.go")
	readBy := map[string]string{}
	for file, source := range sources {
		for _, m := range literal.FindAllStringSubmatch(source, -1) {
			readBy[m[1]] = file
		}
	}

	used := map[string]bool{}
	files := scriptsAndDocuments(t)
	for _, text := range files {
		for _, name := range variable.FindAllString(text, -1) {
			used[name] = true
		}
	}
	for name, file := range readBy {
		if !used[name] && !strings.HasPrefix(name, "LEAT_CHILD_") {
			t.Errorf("%s reads %s, but no script or document uses it: delete the variable", file, name)
		}
	}

	maps.Copy(files, sources) // for their comments and messages
	for file, text := range files {
		for _, name := range variable.FindAllString(text, -1) {
			if readBy[name] == "" && name != "LEAT_CHILD_" {
				t.Errorf("%s names %s, but no Go code reads it", file, name)
			}
		}
	}
}

func TestCommandsSelectTests(t *testing.T) {
	t.Chdir(repositoryRoot)
	for file, text := range scriptsAndDocuments(t) {
		for _, command := range testCommands(text) {
			var names []string
			for _, dir := range command.packages {
				if _, err := os.Stat(dir); err != nil {
					t.Errorf("%s tests a package that doesn't exist: %v", file, err)
				}
				names = append(names, testNames(t, dir)...)
			}
			for _, pattern := range command.patterns {
				if !slices.ContainsFunc(names, regexp.MustCompile(pattern).MatchString) {
					t.Errorf("%s: the pattern %s matches no test in %s", file, pattern, strings.Join(command.packages, " or "))
				}
			}
		}
	}
}

func TestScriptsRunTheFullSizeTests(t *testing.T) {
	t.Chdir(repositoryRoot)
	var commands []testCommand
	for _, text := range scripts(t) {
		commands = append(commands, testCommands(text)...)
	}
	fullSizeTest := regexp.MustCompile(`(?m)^func (Test\w+)\(.*\n(?:\t.*\n|\n)*?\t+slow\.FullSizeTest\(`)
	for file, source := range filesWithSuffix(t, "_test.go") {
		if !strings.Contains(source, "slow.FullSizeTest(") {
			continue
		}
		for _, m := range fullSizeTest.FindAllStringSubmatch(source, -1) {
			runs := func(c testCommand) bool { return c.fullSize && c.selects(path.Dir(file), m[1]) }
			if !slices.ContainsFunc(commands, runs) {
				t.Errorf("%s: no script runs %s with LEAT_TEST_FULL_SIZE=1: add it to .ci/proof", file, m[1])
			}
		}
	}
}

func TestCommandsAreParsed(t *testing.T) {
	const text = `LEAT_TEST_FULL_SIZE=1 go test ./a ./b/... \
  -run 'A$|^Test(B|C)' | grep -v D && (cd e && tests . F) ;; # it's "go test" in ./g
go test -C h ./i -run '^$' -bench J`
	want := []testCommand{
		{packages: []string{"a", "b"}, patterns: []string{"A$", "^TestB", "A$", "^TestC"}, fullSize: true},
		{packages: []string{"e"}, patterns: []string{"F"}},
		{packages: []string{"h/i"}, patterns: []string{"J"}},
	}
	if got := testCommands(text); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// testCommand is a call of "go test", or of the function "tests" in .ci/compatibility.
type testCommand struct {
	packages []string // folders, relative to the repository's root
	patterns []string // the alternatives of its -run, -bench and -fuzz patterns
	fullSize bool
}

func (c testCommand) selects(dir, test string) bool {
	matches := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(test) }
	return slices.Contains(c.packages, dir) && slices.ContainsFunc(c.patterns, matches)
}

var (
	// shellCommand matches a command up to the next operator, comment or backquote, unless that is in single quotes.
	shellCommand = regexp.MustCompile("(?: '[^'\n]*'|[^&|;#`()\n])+")
	testsCall    = regexp.MustCompile(`\btests (\.\S*) (\S+)`)
	changeDir    = regexp.MustCompile(`\(cd (\S+) && tests `)
)

// testCommands returns the commands in a script or a document that test named packages.
func testCommands(text string) []testCommand {
	text = strings.ReplaceAll(text, "\\\n", " ")
	text = changeDir.ReplaceAllString(text, "(-C $1 tests ") // keeps the folder in the same command
	var commands []testCommand
	for _, line := range shellCommand.FindAllString(text, -1) {
		line = testsCall.ReplaceAllString(line, "go test $1 -run $2")
		if !strings.Contains(line, "go test ") {
			continue
		}
		if command := parseTestCommand(strings.Fields(line)); len(command.packages) > 0 {
			commands = append(commands, command)
		}
	}
	return commands
}

func parseTestCommand(words []string) testCommand {
	c := testCommand{fullSize: slices.Contains(words, "LEAT_TEST_FULL_SIZE=1")}
	module, previous := ".", ""
	for _, word := range words {
		switch {
		case previous == "-C":
			module = word
		case previous == "-run" || previous == "-bench" || previous == "-fuzz":
			if pattern := strings.Trim(word, "'"); pattern != "^$" {
				c.patterns = append(c.patterns, alternatives(pattern)...)
			}
		case word == "." || strings.HasPrefix(word, "./"):
			c.packages = append(c.packages, path.Join(module, strings.TrimSuffix(word, "...")))
		}
		previous = word
	}
	return c
}

var innermostGroup = regexp.MustCompile(`^(.*)\(([^()]*)\)(.*)$`)

// alternatives expands a pattern such as ^Test(A|B)$ into ^TestA$ and ^TestB$, so that one test can't hide the loss of another.
func alternatives(pattern string) []string {
	m := innermostGroup.FindStringSubmatch(pattern)
	if m == nil {
		return strings.Split(pattern, "|")
	}
	var all []string
	for choice := range strings.SplitSeq(m[2], "|") {
		all = append(all, alternatives(m[1]+choice+m[3])...)
	}
	return all
}

var testFunction = regexp.MustCompile(`\nfunc ((?:Test|Benchmark|Fuzz|Example)\w*)\(`)

// testNames returns the names of a package's tests, benchmarks, fuzz targets and examples, for all platforms.
func testNames(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, file := range files {
		for _, m := range testFunction.FindAllStringSubmatch(readText(t, file), -1) {
			names = append(names, m[1])
		}
	}
	return names
}
