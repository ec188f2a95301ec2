package program_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// The program of README.md, examples/wordcount, runs unchanged in a new module with the output that README.md shows.
// The test is in this package because "go test" has then compiled all that the program imports.
func TestReadmeProgram(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	readme, program := read("README.md"), read("examples/wordcount/main.go")
	shown := regexp.MustCompile(`(?s)\$ echo "([^"]*)" \| GOTOOLCHAIN=\S+ go run ./examples/wordcount\n(.*?\n)\n`).FindStringSubmatch(readme)
	if shown == nil {
		t.Fatal("README.md does not run examples/wordcount")
	}

	slow.Test(t) // it compiles and links the program
	dir := t.TempDir()
	// With the versions and checksums of this module, the new one needs no network.
	_, versions, _ := strings.Cut(read("go.mod"), "require (")
	module := "module words\n\ngo 1.27.0\n\nreplace github.com/leatlog/leat => " + root + "\n\nrequire github.com/leatlog/leat v0.0.0\n\nrequire (" + versions
	for name, text := range map[string]string{"main.go": program, "go.mod": module, "go.sum": read("go.sum")} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := exec.CommandContext(t.Context(), "go", "run", "-mod=mod", ".")
	run.Dir = dir
	run.Stdin = strings.NewReader(shown[1])
	out, err := run.CombinedOutput()
	if want := strings.ReplaceAll(shown[2], "    ", ""); err != nil || string(out) != want {
		t.Errorf("%v: the program printed %q, want %q", err, out, want)
	}
}

// The first commands of the tutorial give a module in which its first program builds.
func TestTutorialBegins(t *testing.T) {
	t.Parallel()
	slow.Test(t) // it links two programs, and "go mod tidy" can download modules
	tutorial, err := os.ReadFile("../../docs/tutorial/README.md")
	if err != nil {
		t.Fatal(err)
	}
	script := regexp.MustCompile(`(?m)(^    .*\n)+`).FindString(string(tutorial))
	script = strings.ReplaceAll(script, "../cafe", `"$CAFE"`) + `cp "$LEAT/docs/tutorial/step1/main.go" .; go mod tidy; go build; ./leat version`
	run := exec.CommandContext(t.Context(), "sh", "-ec", script)
	run.Dir = "../.."
	run.Env = append(run.Environ(), "CAFE="+filepath.Join(t.TempDir(), "cafe"))
	if out, err := run.CombinedOutput(); err != nil {
		t.Errorf("%v: %s\n%s", err, script, out)
	}
}
