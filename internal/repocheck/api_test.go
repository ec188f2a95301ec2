package repocheck

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// TestExportedAPI compares what the public packages export with docs/api, so that nobody changes it
// by accident.
func TestExportedAPI(t *testing.T) {
	t.Chdir(repositoryRoot)
	a := newAPI(sourceFiles(t))
	for _, pkg := range public {
		got := strings.Join(a.exported(pkg), "\n") + "\n"
		name := filepath.Join("docs", "api", strings.ReplaceAll(pkg, "/", "-")+".txt")
		if os.Getenv("LEAT_UPDATE_DOCS") != "" {
			if err := os.WriteFile(name, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		recorded, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range difference(got, string(recorded)) {
			t.Errorf("package %s exports %s, which is not in %s", pkg, line, name)
		}
		for _, line := range difference(string(recorded), got) {
			t.Errorf("package %s no longer exports %s, which is in %s", pkg, line, name)
		}
	}
	if t.Failed() {
		t.Log("if you mean to change the API, run LEAT_UPDATE_DOCS=1 go test ./internal/repocheck -run ExportedAPI")
	}
}

// difference returns the lines of a that b does not have.
func difference(a, b string) []string {
	other := strings.Split(b, "\n")
	return slices.DeleteFunc(strings.Split(a, "\n"), func(line string) bool { return slices.Contains(other, line) })
}

// TestUsersCanNameExportedTypes fails when an exported declaration uses a type that is internal or unexported. A public
// package may declare an alias of an internal type. But go doc does not show that type's fields and methods, so the alias's
// comment must mention each of them.
func TestUsersCanNameExportedTypes(t *testing.T) {
	t.Chdir(repositoryRoot)
	a := newAPI(sourceFiles(t))
	for _, pkg := range public {
		a.exported(pkg)
	}
	for _, message := range slices.Sorted(maps.Keys(a.hidden)) {
		t.Error(message)
	}
}

// api finds out what packages export, from their syntax alone.
type api struct {
	files   map[string][]sourceFile
	types   map[string]declaredType
	methods map[string][]method // by the receiver's type
	hidden  map[string]bool     // messages about types that users cannot name
}

// declaredType is a type of this module.
type declaredType struct {
	spec *ast.TypeSpec
	file sourceFile
}

type method struct {
	declared *ast.FuncDecl
	file     sourceFile
}

func newAPI(files []sourceFile) *api {
	a := &api{files: map[string][]sourceFile{}, types: map[string]declaredType{}, methods: map[string][]method{},
		hidden: map[string]bool{}}
	for _, f := range files {
		a.files[f.pkg] = append(a.files[f.pkg], f)
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.GenDecl:
				for _, s := range d.Specs {
					if s, ok := s.(*ast.TypeSpec); ok {
						a.types[f.pkg+"."+s.Name.Name] = declaredType{s, f}
					}
				}
			case *ast.FuncDecl:
				if d.Recv != nil {
					receiver := f.pkg + "." + typeName(d.Recv.List[0].Type)
					a.methods[receiver] = append(a.methods[receiver], method{d, f})
				}
			}
		}
	}
	return a
}

// typeName returns the name of a type without pointer, package and type arguments.
func typeName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.IndexExpr:
		return typeName(e.X)
	case *ast.IndexListExpr:
		return typeName(e.X)
	}
	return ""
}

// qualified returns a type's package, relative to the module, and its name: "internal/plan.Record".
func qualified(f sourceFile, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return qualified(f, e.X)
	case *ast.IndexExpr:
		return qualified(f, e.X)
	case *ast.IndexListExpr:
		return qualified(f, e.X)
	case *ast.SelectorExpr:
		for _, p := range imports(f) {
			if base, ok := e.X.(*ast.Ident); ok && path.Base(p) == base.Name {
				return strings.TrimPrefix(p, module+"/") + "." + e.Sel.Name
			}
		}
	}
	return f.pkg + "." + typeName(e)
}

// exported returns a package's exported declarations, sorted and one per line.
func (a *api) exported(pkg string) []string {
	var lines []string
	for _, f := range a.files[pkg] {
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv == nil && d.Name.IsExported() {
					lines = append(lines, "func "+d.Name.Name+a.signature(f, d.Type))
				}
			case *ast.GenDecl:
				lines = append(lines, a.general(f, d)...)
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

func (a *api) general(f sourceFile, d *ast.GenDecl) (lines []string) {
	var kind ast.Expr // the type carries over to later constants in a group
	for _, s := range d.Specs {
		switch s := s.(type) {
		case *ast.ValueSpec:
			if s.Type != nil || len(s.Values) > 0 {
				kind = s.Type
			}
			for _, name := range s.Names {
				if name.IsExported() {
					lines = append(lines, strings.TrimSpace(d.Tok.String()+" "+name.Name+" "+a.text(f, kind)))
				}
			}
		case *ast.TypeSpec:
			if s.Name.IsExported() {
				lines = append(lines, a.typeLines(f, s)...)
			}
		}
	}
	return lines
}

// typeLines describe a type with its fields and methods.
func (a *api) typeLines(f sourceFile, s *ast.TypeSpec) []string {
	name := "type " + s.Name.Name + a.parameters(f, s.TypeParams)
	if s.Assign.IsValid() {
		if original, ours := a.types[qualified(f, s.Type)]; ours && !slices.Contains(public, original.file.pkg) {
			return a.aliasLines(f, s, original)
		}
		name += " ="
	}
	switch s.Type.(type) {
	case *ast.StructType:
		name += " struct"
	case *ast.InterfaceType:
		name += " interface"
	case *ast.FuncType: // such as an option, which users get from functions
		name += " " + plain(s.Type)
	default:
		name += " " + a.text(f, s.Type)
	}
	return append([]string{name}, a.members(s.Name.Name, declaredType{s, f})...)
}

// aliasLines describe an alias of an internal type as if the public package had declared the type, and check the alias's
// comment.
func (a *api) aliasLines(f sourceFile, alias *ast.TypeSpec, original declaredType) []string {
	lines := a.typeLines(original.file, original.spec)
	if alias.Name.Name != original.spec.Name.Name {
		a.hidden[fmt.Sprintf("%s: users cannot name %s", f.set.Position(alias.Pos()), qualified(f, alias.Type))] = true
	}
	words := strings.FieldsFunc(commentOf(f, alias.Name.Name), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	for _, line := range lines[1:] {
		if member := memberName.FindStringSubmatch(line)[1]; !slices.Contains(words, member) {
			a.hidden[fmt.Sprintf("%s: go doc does not show %s: describe it in the comment", f.set.Position(alias.Pos()), line)] = true
		}
	}
	return lines
}

// commentOf returns the comment of a type that is declared on its own. It parses the file again, because f has no comments.
func commentOf(f sourceFile, name string) string {
	file, err := parser.ParseFile(token.NewFileSet(), f.name, nil, parser.ParseComments)
	if err != nil {
		panic(err)
	}
	for _, d := range file.Decls {
		if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.TYPE && d.Specs[0].(*ast.TypeSpec).Name.Name == name {
			return d.Doc.Text()
		}
	}
	return ""
}

// memberName finds the name in a line that members returns.
var memberName = regexp.MustCompile(`(?:\.|\) )(\w+)`)

// members returns a type's exported fields and methods, including those promoted from unexported embedded types.
func (a *api) members(name string, of declaredType) (lines []string) {
	f := of.file
	var fields *ast.FieldList
	switch t := of.spec.Type.(type) {
	case *ast.StructType:
		fields = t.Fields
	case *ast.InterfaceType:
		fields = t.Methods
	default:
		fields = &ast.FieldList{}
	}
	for _, field := range fields.List {
		for _, n := range field.Names {
			if signature, ok := field.Type.(*ast.FuncType); ok && n.IsExported() && isInterface(of.spec) {
				lines = append(lines, "method ("+name+") "+n.Name+a.signature(f, signature))
			} else if n.IsExported() {
				lines = append(lines, "field "+name+"."+n.Name+" "+a.text(f, field.Type))
			}
		}
		if len(field.Names) > 0 {
			continue
		}
		embedded, known := a.types[qualified(f, field.Type)]
		if known && !ast.IsExported(typeName(field.Type)) {
			if embedded.spec.Assign.IsValid() { // such as topology.sealedPlan
				embedded = a.types[qualified(embedded.file, embedded.spec.Type)]
			}
			if promoted := a.members(name, embedded); len(promoted) > 0 && embedded.file.pkg != f.pkg {
				a.hidden[fmt.Sprintf("%s: go doc does not show %s", f.set.Position(field.Pos()), promoted[0])] = true
			}
			lines = append(lines, a.members(name, embedded)...)
		} else {
			lines = append(lines, "embedded "+name+"."+a.text(f, field.Type))
		}
	}
	for _, m := range a.methods[f.pkg+"."+of.spec.Name.Name] {
		if m.declared.Name.IsExported() {
			pointer := ""
			if _, ok := m.declared.Recv.List[0].Type.(*ast.StarExpr); ok {
				pointer = "*"
			}
			lines = append(lines, "method ("+pointer+name+") "+m.declared.Name.Name+a.signature(m.file, m.declared.Type))
		}
	}
	return lines
}

func isInterface(s *ast.TypeSpec) bool {
	_, ok := s.Type.(*ast.InterfaceType)
	return ok
}

// signature returns type parameters, parameters and results of a function.
func (a *api) signature(f sourceFile, t *ast.FuncType) string {
	return a.parameters(f, t.TypeParams) + strings.TrimPrefix(a.text(f, &ast.FuncType{Params: unnamed(t.Params), Results: unnamed(t.Results)}), "func")
}

// unnamed leaves out the names of parameters, which callers do not depend on.
func unnamed(fields *ast.FieldList) *ast.FieldList {
	if fields == nil {
		return nil
	}
	out := &ast.FieldList{}
	for _, field := range fields.List {
		for range max(1, len(field.Names)) {
			out.List = append(out.List, &ast.Field{Type: field.Type})
		}
	}
	return out
}

func (a *api) parameters(f sourceFile, fields *ast.FieldList) string {
	if fields == nil {
		return ""
	}
	var list []string
	for _, field := range fields.List {
		for _, n := range field.Names {
			if n.Name != "_" { // callers never write such a parameter
				list = append(list, n.Name+" "+a.text(f, field.Type))
			}
		}
	}
	if len(list) == 0 {
		return ""
	}
	return "[" + strings.Join(list, ", ") + "]"
}

// text formats a type, and records any types within it that users cannot name.
func (a *api) text(f sourceFile, e ast.Expr) string {
	if e == nil {
		return ""
	}
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field: // field names aren't types
			ast.Inspect(n.Type, visit)
			return false
		case *ast.Ident, *ast.SelectorExpr:
			name := qualified(f, n.(ast.Expr))
			pkg, short, _ := strings.Cut(name, ".")
			if _, ours := a.types[name]; ours && !(slices.Contains(public, pkg) && ast.IsExported(short)) {
				a.hidden[fmt.Sprintf("%s: users cannot name %s", f.set.Position(n.Pos()), name)] = true
			}
			return false
		}
		return true
	}
	ast.Inspect(e, visit)
	return plain(e)
}

// plain returns a type as text on one line.
func plain(e ast.Expr) string {
	var out bytes.Buffer
	if err := printer.Fprint(&out, token.NewFileSet(), e); err != nil {
		panic(err)
	}
	return strings.Join(strings.Fields(out.String()), " ")
}
