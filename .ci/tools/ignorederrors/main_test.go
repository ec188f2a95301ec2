package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// repository is a Git repository whose first commit has some ignored errors.
type repository struct {
	*testing.T
	root, first string
}

const declarations = `package a

func Save() error { return nil }

func load() (int, error) { return 0, nil }
`

func newRepository(t *testing.T) repository {
	r := repository{T: t, root: t.TempDir()}
	r.git("init")
	r.write("go.mod", "module example.com/m\n\ngo 1.27\n")
	r.write("a/a.go", declarations)
	r.write("a/old.go", "package a\n\nfunc old() {\n\tSave()\n\t_, _ = load()\n}\n")
	r.first = r.commit()
	return r
}

func (r repository) git(arguments ...string) string {
	r.Helper()
	out, err := git(r.root, arguments...)
	if err != nil {
		r.Fatal(err)
	}
	return strings.TrimSpace(out)
}

func (r repository) commit() string {
	r.git("add", ".")
	r.git("-c", "user.name=Test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false", "commit", "-m", "change")
	return r.git("rev-parse", "HEAD")
}

func (r repository) write(name, content string) {
	r.Helper()
	name = filepath.Join(r.root, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		r.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
		r.Fatal(err)
	}
}

func (r repository) expect(directories []string, want ...string) {
	r.Helper()
	got, err := check(r.root, r.first, directories)
	if err != nil || !slices.Equal(got, want) {
		r.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestOnlyNewLinesAreReported(t *testing.T) {
	r := newRepository(t)
	r.expect(nil)

	r.write("a/old.go", "package a\n\nfunc old() {\n\tSave()\n\t_, _ = load()\n\tn, _ := load()\n\tprint(n)\n}\n")
	r.write("a/copy.go", "package a\n\nfunc copied() {\n\tSave()\n}\n")
	r.write("a/testdata/program.go", "package main\n\nfunc main() { removed() }\n")
	r.write("tagged/tagged.go", "//go:build ignore\n\npackage tagged\n")
	r.commit()
	r.write("a/untracked_test.go", "package a\n\nfunc helper() {\n\tdefer Save()\n}\n")
	r.write("nested/go.mod", "module example.com/nested\n\ngo 1.27\n")
	r.write("nested/n.go", "package nested\n\nfunc f() error {\n\t_ = f()\n\treturn nil\n}\n")
	r.expect(nil, "a/copy.go:4: Save()", "a/old.go:6: n, _ := load()", "a/untracked_test.go:4: defer Save()", "nested/n.go:4: _ = f()")
	r.expect([]string{"./nested"}, "nested/n.go:4: _ = f()")
}

func TestMovedLinesAreNotNew(t *testing.T) {
	r := newRepository(t)
	r.git("rm", "a/old.go")
	r.write("a/a.go", strings.ReplaceAll(declarations, "load", "Load"))
	r.write("b/b.go", "package b\n\nimport \"example.com/m/a\"\n\nfunc moved() {\n\tif true {\n\t\ta.Save()\n\t}\n\t_, _ = a.Load()\n\ta.Load()\n}\n")
	r.expect(nil, "b/b.go:10: a.Load()")
}

func TestAReasonAllowsAVisibleDiscard(t *testing.T) {
	r := newRepository(t)
	r.write("a/new.go", `package a

func f(open func(string) error) {
	_ = Save()   // the caller retries
	defer Save() // the caller retries
	Save() // the caller retries
	_ = Save() //
	_ = open("http://localhost")
}
`)
	r.expect(nil, "a/new.go:6: Save() // the caller retries", "a/new.go:7: _ = Save() //", `a/new.go:8: _ = open("http://localhost")`)
}

func TestCodeThatDoesNotCompileIsAnError(t *testing.T) {
	r := newRepository(t)
	r.write("a/new.go", "package a\n\nfunc f() { missing() }\n")
	if _, err := check(r.root, r.first, nil); err == nil || !strings.Contains(err.Error(), "doesn't compile") {
		t.Errorf("got the error %v", err)
	}
}

func TestAShallowCloneIsRefusedWithAdvice(t *testing.T) {
	r := newRepository(t)
	r.write("a/new.go", "package a\n\nfunc f() { Save() }\n")
	r.commit()
	clone := repository{T: t, root: t.TempDir(), first: r.first}
	clone.git("clone", "--depth=1", "file://"+r.root, ".")
	if _, err := check(clone.root, clone.first, nil); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Fatalf("got the error %v", err)
	}
	clone.git("fetch", "--unshallow")
	clone.expect(nil, "a/new.go:3: func f() { Save() }")
}
