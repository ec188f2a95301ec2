package repocheck

// These tests enforce the rules in the section "Statements" of docs/contributing/style.md. They look only at syntax,
// so they also cover other modules and files with build tags.

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"testing"
)

// A styleProblem says what is wrong with a piece of code, and how to rewrite it.
type styleProblem string

const (
	headerChangesState styleProblem = "the header does more than assign variables: move the statement to its own line"
	headerIsUnrelated  styleProblem = "the header assigns a value that the condition doesn't use: move it to its own line"
	tupleIsLong        styleProblem = "the statement assigns more than two values: assign one per statement"
	tupleChangesState  styleProblem = "the tuple assigns to a field or an element: assign one value per statement"
	conditionIsTangled styleProblem = "the condition mixes && and || over too many operands: give a part of it a name"
	missingParentheses styleProblem = "the condition relies on && binding more tightly than ||: add parentheses"
)

// The most operands in an expression that mixes && and ||. An expression is named if it is assigned or returned.
const (
	maxOperands      = 3
	maxNamedOperands = 4
)

func TestStyle(t *testing.T) {
	t.Chdir(repositoryRoot)
	sources := filesWithSuffix(t, ".go")
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, name, sources[name], parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if ast.IsGenerated(file) {
			continue
		}
		styleChecker{report: func(n ast.Node, problem styleProblem) {
			t.Errorf("%s: %s", set.Position(n.Pos()), problem)
		}}.check(file)
	}
}

type styleChecker struct {
	report func(ast.Node, styleProblem)
}

func (c styleChecker) check(root ast.Node) {
	ast.PreorderStack(root, nil, func(n ast.Node, parents []ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt:
			c.checkHeader(n.Init, n.Cond)
		case *ast.SwitchStmt:
			c.checkHeader(n.Init, switchConditions(n)...)
		case *ast.TypeSwitchStmt:
			c.checkHeader(n.Init, n.Assign)
		case *ast.AssignStmt:
			c.checkTuple(n)
		case *ast.ValueSpec:
			if len(n.Values) > 2 {
				c.report(n, tupleIsLong)
			}
		case *ast.BinaryExpr:
			c.checkCondition(n, parents[len(parents)-1])
		}
		return true
	})
}

// checkHeader checks the statement before the semicolon of an if or a switch.
func (c styleChecker) checkHeader(header ast.Stmt, conditions ...ast.Node) {
	if header == nil {
		return
	}
	assignment, ok := header.(*ast.AssignStmt)
	if !ok || !onlySetsVariables(assignment) {
		c.report(header, headerChangesState)
		return
	}
	used := 0
	for _, variable := range assignment.Lhs {
		name := types.ExprString(variable)
		if slices.ContainsFunc(conditions, func(condition ast.Node) bool { return usesVariable(condition, name) }) {
			used++
		}
	}
	// In "v, err := f()" there is one expression on the right, so it is enough to use err.
	if used < len(assignment.Rhs) {
		c.report(header, headerIsUnrelated)
	}
}

func (c styleChecker) checkTuple(a *ast.AssignStmt) {
	switch {
	case len(a.Rhs) > 2:
		c.report(a, tupleIsLong)
	case len(a.Rhs) == 2 && !onlySetsVariables(a) && !isSwap(a):
		c.report(a, tupleChangesState)
	}
}

func (c styleChecker) checkCondition(e *ast.BinaryExpr, parent ast.Node) {
	limit := maxOperands
	switch parent := parent.(type) {
	case *ast.AssignStmt, *ast.ValueSpec, *ast.KeyValueExpr, *ast.ReturnStmt:
		limit = maxNamedOperands
	case *ast.BinaryExpr:
		if parent.Op == token.LOR && e.Op == token.LAND {
			c.report(e, missingParentheses)
		}
		return // the operands were counted with the parent's
	}
	operators := logicalOperators(e)
	mixed := slices.Contains(operators, token.LAND) && slices.Contains(operators, token.LOR)
	if mixed && len(operators)+1 > limit {
		c.report(e, conditionIsTangled)
	}
}

// logicalOperators returns each && and || in an expression. It looks into parentheses and negations, but not into calls.
func logicalOperators(e ast.Expr) []token.Token {
	switch e := ast.Unparen(e).(type) {
	case *ast.UnaryExpr:
		return logicalOperators(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return slices.Concat(logicalOperators(e.X), []token.Token{e.Op}, logicalOperators(e.Y))
		}
	}
	return nil
}

// switchConditions returns the expressions that decide which case runs.
func switchConditions(s *ast.SwitchStmt) (conditions []ast.Node) {
	if s.Tag != nil {
		conditions = append(conditions, s.Tag)
	}
	for _, clause := range s.Body.List {
		for _, e := range clause.(*ast.CaseClause).List {
			conditions = append(conditions, e)
		}
	}
	return conditions
}

// onlySetsVariables reports whether an assignment uses = or :=, and has only plain names on its left.
func onlySetsVariables(a *ast.AssignStmt) bool {
	for _, target := range a.Lhs {
		if _, ok := target.(*ast.Ident); !ok {
			return false
		}
	}
	return a.Tok == token.ASSIGN || a.Tok == token.DEFINE
}

func isSwap(pair *ast.AssignStmt) bool {
	same := func(a, b ast.Expr) bool { return types.ExprString(a) == types.ExprString(b) }
	return same(pair.Lhs[0], pair.Rhs[1]) && same(pair.Lhs[1], pair.Rhs[0])
}

// usesVariable reports whether a name occurs in root. A field or method with that name doesn't count.
func usesVariable(root ast.Node, name string) (found bool) {
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			found = found || usesVariable(n.X, name)
			return false
		case *ast.Ident:
			found = found || n.Name == name
		}
		return true
	})
	return found
}

func TestStyleRules(t *testing.T) {
	for code, want := range map[string][]styleProblem{
		"if err := f(); err != nil {}":             nil,
		"if v, err = f(); err != nil {}":           nil,
		"if got, want := f(), 1; got != want {}":   nil,
		"switch n := f(); { case n > 0: }":         nil,
		"switch n := f(); n {}":                    nil,
		"switch v := f(); v.(type) {}":             nil,
		"if t.v, err = f(); err != nil {}":         {headerChangesState},
		"if a {} else if m[k] = 1; len(m) > 1 {}":  {headerChangesState},
		"if n++; n > 1 {}":                         {headerChangesState},
		"if n += 2; n > 1 {}":                      {headerChangesState},
		"switch f(); {}":                           {headerChangesState},
		"switch *p = f(); v.(type) {}":             {headerChangesState},
		"if done = true; t.done {}":                {headerIsUnrelated},
		"if a, b := f(), g(); a {}":                {headerIsUnrelated},
		"switch n := f(); { case ok: println(n) }": {headerIsUnrelated},

		"low, high := 0, n":       nil,
		"t.a, t.b, err = f()":     nil,
		"s[i], s[j] = s[j], s[i]": nil,
		"a, b, c := 1, 2, 3":      {tupleIsLong},
		"const a, b, c = 1, 2, 3": {tupleIsLong},
		"t.a, b = 1, 2":           {tupleChangesState},
		"t.a, t.b = t.b, nil":     {tupleChangesState},

		"if a || b || c || d || e {}":              nil,
		"if a && (b || c) {}":                      nil,
		"if a && b && f(c || d) {}":                nil,
		"named := (a && b) || (c && d)":            nil,
		"return (a && b) || (c && d)":              nil,
		"if a || b && c {}":                        {missingParentheses},
		"if (a && b) || (c && d) {}":               {conditionIsTangled},
		"for a && b && !(c || d) {}":               {conditionIsTangled},
		"switch { case (a || b) && c && d && e: }": {conditionIsTangled},
		"return a && b && (c || d || e)":           {conditionIsTangled},
	} {
		function, err := parser.ParseExpr("func() {" + code + "}")
		if err != nil {
			t.Fatalf("%s: %v", code, err)
		}
		var got []styleProblem
		styleChecker{report: func(_ ast.Node, problem styleProblem) { got = append(got, problem) }}.check(function)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", code, got, want)
		}
	}
}
