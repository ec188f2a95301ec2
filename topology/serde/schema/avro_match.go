package schema

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/leatlog/leat/internal/kafka/schemas"
)

// avroUse is what a Go type does with a schema.
type avroUse int

const (
	readsValue avroUse = iota
	readsKey
	writes
)

// avroMatch is the result of comparing the schema of a Go type ("own") with one from the registry ("other").
//
// The library maps data to structs by the names of fields. It does not notice a field of the struct that stays empty, or that a record
// of a union is not the one that the struct stands for. So the match pairs each part of the Go type with a part of the schema, and
// has three results: an error if no record can fit, a guard for what depends on the record, and edits of the schema. For reading, the
// edits add the aliases and defaults of the Go type. For writing, they remove the fields and the records that the Go type lacks.
type avroMatch struct {
	// err is the first reason why the Go type does not fit.
	err error
	// guard is nil if no record needs one.
	guard *avroGuard
	// changed is set if there are edits, see schemas.
	changed bool
	// For a Definition: lost names a field that other lacks, and otherUnit a time with another unit. partial is set if own lacks a field.
	lost, otherUnit error
	partial         bool

	use        avroUse
	own, other avroTree
	guarded    bool
	seen       map[[2]*avro.SchemaNode]*avroGuard
	edits      map[*avro.SchemaNode]*avroEdit
	// unused has the branches of unions that are removed.
	unused map[*avro.SchemaNode]bool
}

// avroEdit is how a record changes.
type avroEdit struct {
	number int
	// names has the name in Go for the fields of the record, or "" for one that is removed.
	names map[string]string
	added []avro.SchemaField
}

func matchAvro(own, other *avro.Schema, use avroUse) *avroMatch {
	m := &avroMatch{
		use: use, own: newAvroTree(own), other: newAvroTree(other),
		seen: map[[2]*avro.SchemaNode]*avroGuard{}, edits: map[*avro.SchemaNode]*avroEdit{}, unused: map[*avro.SchemaNode]bool{},
	}
	if guard := m.types(nil, m.own.root, m.other.root); m.guarded {
		m.guard = guard
	}
	return m
}

func (m *avroMatch) fail(err error) { m.err = cmp.Or(m.err, err) }

func fieldName(path []string) string { return fmt.Sprintf("%.200q", strings.Join(path, ".")) }

// avroClasses has equal numbers for the kinds that can hold the same Go values.
var avroClasses = map[string]int{
	"null": 1, "boolean": 2, "int": 3, "long": 3, "float": 4, "double": 4, "string": 5, "bytes": 5, "enum": 5, "fixed": 5,
	"array": 6, "map": 7, "record": 8, "error": 8,
}

func isAvroRecord(n *avro.SchemaNode) bool { return avroClasses[n.Type] == avroClasses["record"] }
func isAvroNull(n *avro.SchemaNode) bool   { return n.Type == "null" }

// types matches two types, each of which can be a union.
func (m *avroMatch) types(path []string, ownType, otherType *avro.SchemaNode) *avroGuard {
	owns, others := m.own.branchesOf(ownType), m.other.branchesOf(otherType)
	paired := map[*avro.SchemaNode]*avroGuard{}
	for _, own := range owns {
		switch other := m.counterpart(path, own, others); {
		case other != nil:
			paired[other] = m.pair(path, own, other)
		case m.use != writes: // decoding reports a wrong type, and only for the records that have it
		case isAvroNull(own):
			m.fail(fmt.Errorf("field %s can be nil in the Go type, but not null in the schema", fieldName(path)))
		default:
			m.fail(fmt.Errorf("field %s has the type %s in Go and %s in the schema", fieldName(path), own.Type, otherType.Type))
		}
	}
	if m.use == readsKey && slices.ContainsFunc(others, isAvroNull) && !slices.ContainsFunc(owns, isAvroNull) {
		m.guarded = true
		null := fmt.Errorf("field %s of the key is null, which would become the same key as a zero: make it a pointer", fieldName(path))
		return &avroGuard{ifNull: null, inner: m.branchGuards(path, owns, otherType, paired)}
	}
	if len(otherType.Branches) == 0 {
		return paired[others[0]]
	}
	return &avroGuard{inner: m.branchGuards(path, owns, otherType, paired)}
}

// branchGuards returns the guards for the branches of a union. It keeps structs from holding the records that are not paired with them.
func (m *avroMatch) branchGuards(path []string, owns []*avro.SchemaNode, union *avro.SchemaNode, paired map[*avro.SchemaNode]*avroGuard) map[string]*avroGuard {
	guards := map[string]*avroGuard{}
	for i := range union.Branches {
		branch := m.other.resolve(&union.Branches[i])
		name := schemas.AvroName(branch)
		switch guard, found := paired[branch]; {
		case found || !isAvroRecord(branch) || !slices.ContainsFunc(owns, isAvroRecord):
			guards[name] = guard
		case m.use == writes:
			m.unused[&union.Branches[i]], m.changed = true, true
		default:
			m.guarded = true
			guards[name] = &avroGuard{refusal: fmt.Errorf("field %s is a %.100q, and its Go type is for another record of the union", fieldName(path), name)}
		}
	}
	return guards
}

// counterpart returns the one of others that holds values of own, or nil.
func (m *avroMatch) counterpart(path []string, own *avro.SchemaNode, others []*avro.SchemaNode) *avro.SchemaNode {
	only := func(keep func(*avro.SchemaNode) bool) []*avro.SchemaNode {
		return slices.DeleteFunc(slices.Clone(others), func(other *avro.SchemaNode) bool { return !keep(other) })
	}
	others = only(func(other *avro.SchemaNode) bool {
		a, b := avroClasses[own.Type], avroClasses[other.Type]
		return a == b || a == avroClasses["long"] && b == avroClasses["double"]
	})
	if isAvroRecord(own) && len(others) > 1 {
		if named := only(func(other *avro.SchemaNode) bool { return schemas.AvroName(other) == schemas.AvroName(own) }); len(named) > 0 {
			return named[0]
		}
		if named := only(func(other *avro.SchemaNode) bool { return hasNameOf(own, other) }); len(named) > 0 {
			others = named
		}
		if len(others) > 1 {
			others = only(func(other *avro.SchemaNode) bool { return m.hasFieldsOf(own, other) })
		}
		if len(others) > 1 {
			m.fail(fmt.Errorf("field %s can be one of several records that fit its Go type: give the type the name of one", fieldName(path)))
			return nil
		}
	}
	if len(others) == 0 {
		return nil
	}
	return others[0]
}

// hasNameOf reports whether other has the name or an alias of own, in any namespace and in any case.
func hasNameOf(own, other *avro.SchemaNode) bool {
	short := func(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }
	same := func(name string) bool { return strings.EqualFold(short(name), short(other.Name)) }
	return same(own.Name) || slices.ContainsFunc(own.Aliases, same)
}

// hasFieldsOf reports whether other has the fields that own needs.
func (m *avroMatch) hasFieldsOf(own, other *avro.SchemaNode) bool {
	return !slices.ContainsFunc(own.Fields, func(f avro.SchemaField) bool {
		return m.fieldFor(f, other) == nil && (m.use == writes || !f.HasDefault)
	})
}

// fieldFor returns the field of other that holds the values of f, or nil.
func (m *avroMatch) fieldFor(f avro.SchemaField, other *avro.SchemaNode) *avro.SchemaField {
	i := slices.IndexFunc(other.Fields, func(g avro.SchemaField) bool { return g.Name == f.Name })
	if i < 0 && m.use != writes {
		i = slices.IndexFunc(other.Fields, func(g avro.SchemaField) bool { return slices.Contains(f.Aliases, g.Name) })
	}
	if i < 0 {
		return nil
	}
	return &other.Fields[i]
}

// pair matches two types that are not unions.
func (m *avroMatch) pair(path []string, own, other *avro.SchemaNode) *avroGuard {
	switch {
	case own.Type == "array":
		return &avroGuard{elements: m.types(append(slices.Clip(path), "*"), own.Items, other.Items)}
	case own.Type == "map":
		return &avroGuard{elements: m.types(append(slices.Clip(path), "*"), own.Values, other.Values)}
	case isAvroRecord(own):
		return m.record(path, own, other)
	case avroClasses[own.Type] == avroClasses["long"] && own.LogicalType != "":
		m.times(path, own.LogicalType, other)
	}
	return nil
}

// times matches a time with a number. The library would take a time.Duration for its nanoseconds wherever it finds no time of day.
func (m *avroMatch) times(path []string, own string, other *avro.SchemaNode) {
	ownOfDay, otherOfDay := strings.HasPrefix(own, "time-"), strings.HasPrefix(other.LogicalType, "time-")
	switch {
	case other.LogicalType == "" && (m.use == writes || ownOfDay):
		m.fail(fmt.Errorf("field %s is a time in Go and a plain %s in the schema", fieldName(path), other.Type))
	case ownOfDay != otherOfDay:
		m.fail(fmt.Errorf("field %s is a %s in Go and a %.100s in the schema", fieldName(path), own, other.LogicalType))
	}
	if other.LogicalType != "" && strings.TrimPrefix(own, "local-") != strings.TrimPrefix(other.LogicalType, "local-") {
		m.otherUnit = fmt.Errorf("field %s is a %s in the Definition and a %.100s in the schema, which Avro does not convert: remove the Definition",
			fieldName(path), own, other.LogicalType)
	}
}

func (m *avroMatch) record(parent []string, own, other *avro.SchemaNode) *avroGuard {
	guard := m.seen[[2]*avro.SchemaNode{own, other}]
	if guard != nil {
		return guard
	}
	guard = &avroGuard{inner: map[string]*avroGuard{}}
	m.seen[[2]*avro.SchemaNode{own, other}] = guard
	if m.edits[other] == nil {
		m.edits[other] = &avroEdit{number: len(m.edits), names: map[string]string{}}
	}
	for _, f := range own.Fields {
		path, g := append(slices.Clip(parent), f.Name), m.fieldFor(f, other)
		if g == nil || g.Name != f.Name {
			m.lost = cmp.Or(m.lost, errLostField(fieldName(path)))
		}
		switch {
		case g != nil:
			m.rename(path, other, g.Name, f.Name)
			guard.inner[g.Name] = m.types(path, &f.Type, &g.Type)
		case m.use == writes:
			m.fail(errLostField(fieldName(path)))
		case !f.HasDefault:
			m.fail(fmt.Errorf("its schema lacks field %s: check the name, make the field a pointer, or give it a default", fieldName(path)))
		case f.Default != nil:
			m.add(path, other, f)
		}
	}
	for _, g := range other.Fields {
		if _, used := guard.inner[g.Name]; !used {
			guard.inner[g.Name] = m.extra(append(slices.Clip(parent), g.Name), other, g)
		}
	}
	return guard
}

// extra deals with a field that the Go type lacks.
func (m *avroMatch) extra(path []string, record *avro.SchemaNode, g avro.SchemaField) *avroGuard {
	switch m.partial = true; {
	case m.use == writes && !g.HasDefault:
		m.fail(errNeededField(fieldName(path)))
	case m.use == writes:
		m.rename(path, record, g.Name, "")
	case m.use == readsKey:
		standard, err := defaultOf(g)
		m.fail(err)
		m.guarded = true
		return &avroGuard{refusal: errKeyField(fieldName(path)), allowed: standard}
	}
	return nil
}

// rename notes the name of a field in Go. If a shared record is paired with two Go types, they must agree, see avroTree.
func (m *avroMatch) rename(path []string, record *avro.SchemaNode, from, to string) {
	names := m.edits[record].names
	if before, found := names[from]; found && before != to {
		m.fail(errTwoGoTypes(path))
	}
	names[from], m.changed = to, m.changed || from != to
}

func (m *avroMatch) add(path []string, record *avro.SchemaNode, f avro.SchemaField) {
	edit := m.edits[record]
	if i := slices.IndexFunc(edit.added, func(g avro.SchemaField) bool { return g.Name == f.Name }); i < 0 {
		edit.added, m.changed = append(edit.added, f), true
	} else if !reflect.DeepEqual(edit.added[i].Default, f.Default) {
		m.fail(errTwoGoTypes(path))
	}
}

func errTwoGoTypes(path []string) error {
	return fmt.Errorf("two Go types for one record of the schema differ in field %s: use the same type for both", fieldName(path))
}

// schemas returns the schema from the registry without and with the edits. In both, the records that are paired with a struct have new
// names, because two places that share a record can have different edits. Names are not part of the data.
func (m *avroMatch) schemas() (whole, edited *avro.Schema, err error) {
	if whole, err = new(m.rebuild(m.other.root, false)).Schema(); err == nil {
		edited, err = new(m.rebuild(m.other.root, true)).Schema()
	}
	return whole, edited, err
}

func (m *avroMatch) rebuild(n *avro.SchemaNode, edited bool) avro.SchemaNode {
	if isAvroRecord(n) {
		n = m.other.resolve(n)
	}
	out := *n
	if n.Items != nil {
		out.Items = new(m.rebuild(n.Items, edited))
	}
	if n.Values != nil {
		out.Values = new(m.rebuild(n.Values, edited))
	}
	out.Branches = nil
	for i := range n.Branches {
		if !edited || !m.unused[&n.Branches[i]] {
			out.Branches = append(out.Branches, m.rebuild(&n.Branches[i], edited))
		}
	}
	edit := m.edits[n]
	if edit == nil {
		return out
	}
	if !m.other.referenced[schemas.AvroName(n)] {
		out.Name, out.Aliases = fmt.Sprintf("%s_leat%d", n.Name, edit.number), nil
	}
	out.Fields = make([]avro.SchemaField, 0, len(n.Fields))
	for i, g := range n.Fields {
		name, found := edit.names[g.Name]
		if edited && found && name == "" {
			continue
		} else if edited && found && name != g.Name {
			g.Name, g.Aliases = name, []string{g.Name}
		}
		g.Type = m.rebuild(&n.Fields[i].Type, edited)
		if kind := reflect.ValueOf(g.Default).Kind(); edited && (kind == reflect.Map || kind == reflect.Slice) {
			g.Default, g.HasDefault = nil, false // it can contain a record whose fields have changed, and the data has the field anyway
		}
		out.Fields = append(out.Fields, g)
	}
	if edited {
		out.Fields = append(out.Fields, edit.added...)
	}
	return out
}

// avroTree is a schema in which each use of a record is a copy of it. Where that is not possible, as in a recursive record, a reference
// remains, and all uses share the first definition.
type avroTree struct {
	root       *avro.SchemaNode
	defined    map[string]*avro.SchemaNode
	references map[*avro.SchemaNode]string // with the full name that they refer to
	referenced map[string]bool
}

// maxCopies limits the types in a tree with copies. A small schema can describe any number, if each record uses the one before twice.
const maxCopies = 20_000

func newAvroTree(s *avro.Schema) avroTree {
	treeOf := func(root *avro.SchemaNode) avroTree {
		t := avroTree{root, map[string]*avro.SchemaNode{}, map[*avro.SchemaNode]string{}, map[string]bool{}}
		t.index(root, "")
		return t
	}
	shared := treeOf(s.Root())
	if shared.count(shared.root, map[*avro.SchemaNode]int{}) > maxCopies {
		return shared
	}
	return treeOf(shared.root.ExpandReferences())
}

// partsOf returns the types directly within a type.
func partsOf(n *avro.SchemaNode) (parts []*avro.SchemaNode) {
	for i := range n.Fields {
		parts = append(parts, &n.Fields[i].Type)
	}
	for i := range n.Branches {
		parts = append(parts, &n.Branches[i])
	}
	if element := cmp.Or(n.Items, n.Values); element != nil {
		parts = append(parts, element)
	}
	return parts
}

// count returns the number of types in n if references were copies, but at most one more than maxCopies.
func (t avroTree) count(n *avro.SchemaNode, known map[*avro.SchemaNode]int) int {
	if n = t.resolve(n); known[n] == 0 {
		known[n] = 1 // for a record that contains itself
		sum := 1
		for _, part := range partsOf(n) {
			sum = min(sum+t.count(part, known), maxCopies+1)
		}
		known[n] = sum
	}
	return known[n]
}

func (t avroTree) index(n *avro.SchemaNode, namespace string) {
	switch name := schemas.AvroName(n); {
	case name != n.Type:
		t.defined[name] = cmp.Or(t.defined[name], n)
		namespace = name[:max(0, strings.LastIndexByte(name, '.'))]
	case avroClasses[name] == 0 && name != "union":
		if !strings.Contains(name, ".") && t.defined[namespace+"."+name] != nil {
			name = namespace + "." + name
		}
		t.references[n], t.referenced[name] = name, true
	}
	for _, part := range partsOf(n) {
		t.index(part, namespace)
	}
}

// resolve returns the shared definition of a type, or else n.
func (t avroTree) resolve(n *avro.SchemaNode) *avro.SchemaNode {
	if name := cmp.Or(t.references[n], schemas.AvroName(n)); t.referenced[name] {
		return cmp.Or(t.defined[name], n)
	}
	return n
}

// branchesOf returns the branches of a union, or else the type itself, without references.
func (t avroTree) branchesOf(n *avro.SchemaNode) (branches []*avro.SchemaNode) {
	for i := range n.Branches {
		branches = append(branches, t.resolve(&n.Branches[i]))
	}
	if branches == nil {
		return []*avro.SchemaNode{t.resolve(n)}
	}
	return branches
}
