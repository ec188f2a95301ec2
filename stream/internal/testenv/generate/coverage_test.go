package generate

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// exempt has what the generator does not use, by the reason. A type stands for all its methods.
var exempt = map[string]string{
	"it asks for the broker's clock":             "AppendTime",
	"it asks for a cycle, which has no order":    "Feedback",
	"its results depend on when the app starts":  "StartLatest",
	"it sees or follows all keys of a task":      "KeyValueStore.Range ProcessorContext",
	"it is a shorthand for GroupRows":            "Table.GroupBy",
	"it is about state that outlives a run":      "Permanent",
	"it repeats without end":                     "Temporary",
	"the processors use only the latest version": "VersionedStore.GetAsOf VersionedStore.Versions",
	"only package rollup can call it":            "Extend",
	"it is no operator and no option":            "Identity Plan Record Topic Topology.Declare Topology.Describe Windows.String",
}

// A new operator or option needs a meaning in package model, and a place in the generator.
func TestGeneratorUsesTheWholeDSL(t *testing.T) {
	slow.Extra(t)
	dsl, used := usesOfDSL(t)
	exempted := map[string]bool{}
	for _, names := range exempt {
		for name := range strings.FieldsSeq(names) {
			exempted[name] = false
		}
	}
	visit := func(owner, name string, f *types.Func) {
		if _, found := exempted[owner]; found {
			exempted[owner] = true
		} else if _, found := exempted[name]; found {
			exempted[name] = !used[f]
		} else if f.Exported() && !used[f] {
			t.Errorf("no generated program uses topology.%s: add it to the model and the generator, or to exempt with a reason", name)
		}
	}
	for _, name := range dsl.Scope().Names() {
		switch o := dsl.Scope().Lookup(name).(type) {
		case *types.Func:
			visit("", name, o)
		case *types.TypeName:
			if named, ok := o.Type().(*types.Named); ok && o.Exported() {
				for method := range named.Methods() {
					visit(name, name+"."+method.Name(), method)
				}
			}
		}
	}
	for name, needed := range exempted {
		if !needed {
			t.Errorf("topology.%s is used or does not exist: remove it from exempt", name)
		}
	}
}

// usesOfDSL returns package topology, and the functions and methods that this package uses.
func usesOfDSL(t *testing.T) (dsl *types.Package, used map[*types.Func]bool) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	list, err := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", ".").Output()
	must(err)
	exports := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	set := token.NewFileSet()
	names, err := filepath.Glob("*.go")
	must(err)
	var files []*ast.File
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(set, name, nil, 0)
			must(err)
			files = append(files, file)
		}
	}
	config := types.Config{Importer: importer.ForCompiler(set, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, err = config.Check("generate", set, files, info)
	must(err)
	dsl, err = config.Importer.Import("github.com/leatlog/leat/topology")
	must(err)
	used = map[*types.Func]bool{}
	for _, o := range info.Uses {
		if f, ok := o.(*types.Func); ok {
			used[f.Origin()] = true
		}
	}
	return dsl, used
}

// A rule in shape.go that is too strict could keep an operator out of all programs.
func TestEachOperatorHasResults(t *testing.T) {
	slow.Test(t)
	seen := map[string]bool{}
	for seed := range uint64(1000) {
		c := ForMemory(seed)
		for id, records := range model.Run(c.Program, c.Events()) {
			s := c.Program[id]
			if len(records) > 0 {
				seen[string(s.Op)] = true
				seen[string(s.Fold)] = true
				seen[string(s.Windows.Kind)] = true
			}
		}
	}
	source, err := os.ReadFile("../model/program.go")
	if err != nil {
		t.Fatal(err)
	}
	constants := regexp.MustCompile(`(?:Op|Fold|WindowKind) = "(\w+)"`).FindAllSubmatch(source, -1)
	for _, constant := range constants {
		if !seen[string(constant[1])] {
			t.Errorf("%s has no results in any program", constant[1])
		}
	}
	if len(constants) < len(seen)-1 {
		t.Errorf("program.go has %d constants, but the programs use %d", len(constants), len(seen)-1)
	}
}
