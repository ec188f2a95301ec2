package avro

import (
	"cmp"
	"encoding/binary"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/internal/schema/exact"
)

// variants maps the branches of a union to a struct that has a pointer for each of them:
//
//	type Payload struct {
//		Deposited *Deposited
//		Withdrawn *Withdrawn
//		Other     string // optional: the name of any other branch
//	}
//
// A plain record counts as a union with one branch. This lets the same struct read early schema versions, from when
// there was only one event type.
type variants struct {
	pointers []variant
	other    *goField
	// err is set if the names don't pair pointers and branches one to one.
	err error
}

// variant is a pointer field. branch is nil if the union has no branch for it.
type variant struct {
	goField
	branch *Type
}

func shortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// variantsOf pairs the struct's pointer fields with the union's branches. It returns nil if the Go type doesn't have
// the shape described at [variants]. It also returns nil if the struct represents a single record: that is, if it is
// named after one of the union's records, or if one record contains all its fields.
func (o Options) variantsOf(b binding) *variants {
	if o.Columns || !IsStruct(b.goType) {
		return nil
	}
	branches := b.t.Branches
	if b.t.Kind == Record {
		branches = []*Type{b.t}
	}
	goType := reflection.WithoutPointers(b.goType)
	fields := o.fieldsOf(goType)
	for _, branch := range branches {
		lacksField := slices.ContainsFunc(fields, func(f goField) bool { return o.fieldFor(f, branch) == nil })
		if !lacksField || (branch.Kind == Record && strings.EqualFold(shortName(branch.Name), goType.Name())) {
			return nil
		}
	}
	v := new(variants)
	for _, f := range fields {
		switch {
		case f.goType.Kind() == reflect.Pointer:
			v.add(f, branchesNamedBy(f, branches))
		case f.goType.Kind() == reflect.String && !f.tagged && v.other == nil:
			v.other = &f
		default:
			return nil
		}
	}
	holdsRecord := func(p variant) bool { return p.branch != nil && p.branch.Kind == Record && IsStruct(p.goType) }
	if !slices.ContainsFunc(v.pointers, holdsRecord) {
		return nil
	}
	return v
}

// branchesNamedBy returns the branches that fit a field best: by its tag or name, then by an alias, and then by the
// name of its Go type.
func branchesNamedBy(f goField, branches []*Type) []*Type {
	names := append([]string{f.name}, f.aliases...)
	if !f.tagged && IsStruct(f.goType) {
		names = append(names, reflection.WithoutPointers(f.goType).Name())
	}
	for _, name := range names {
		isSimilar := func(label string) bool { return label == name || exact.SimilarNames(shortName(label), name) }
		for _, fits := range []func(*Type) bool{
			func(t *Type) bool { return t.Label() == name },
			func(t *Type) bool { return isSimilar(t.Label()) },
			func(t *Type) bool { return slices.ContainsFunc(t.aliases, isSimilar) },
		} {
			found := slices.DeleteFunc(slices.Clone(branches), func(t *Type) bool { return t.Kind == Null || !fits(t) })
			if len(found) > 0 {
				return found
			}
		}
	}
	return nil
}

func (v *variants) add(f goField, branches []*Type) {
	branch := cmp.Or(branches...)
	if len(branches) > 1 {
		v.err = within(f.name, errField("fits both %.100q and %.100q: put the full name of one into its tag", branch.Label(), branches[1].Label()))
	} else if rival, taken := v.pointerFor(branch); taken && branch != nil {
		v.err = within(f.name, errField("fits %.100q, and so does %s: put the full name of its record into each tag", branch.Label(), rival.name))
	}
	v.pointers = append(v.pointers, variant{f, branch})
}

func (v *variants) pointerFor(branch *Type) (variant, bool) {
	for _, p := range v.pointers {
		if p.branch == branch {
			return p, true
		}
	}
	return variant{}, false
}

// variant returns the function that reads one branch into a struct of variants.
func (d *decoders) variant(b binding, all *variants, branch *Type) decode {
	if unused, found := all.pointerFor(nil); found {
		d.lacked = cmp.Or(d.lacked, unused.name)
	}
	size := reflection.WithoutPointers(b.goType).Size()
	switch p, found := all.pointerFor(branch); {
	case all.err != nil:
		return refusal(all.err)
	case found:
		read := d.of(binding{branch, b.own, p.goType})
		return func(r *reader, v reflect.Value) {
			r.allocate(size)
			read(r, fieldOf(v, p.index))
		}
	case all.other != nil && !d.Key:
		return func(r *reader, v reflect.Value) {
			r.allocate(size)
			r.skip(branch)
			fieldOf(v, all.other.index).SetString(branch.Label())
		}
	}
	return refusal(errField("is a %.100[1]q, for which %[2]v has no pointer: add one with the tag `avro:%.100[1]q`", branch.Label(), b.goType))
}

// variants returns a function that encodes a struct of variants as a union. The struct's only non-nil pointer selects
// the branch.
func (e encoders) variants(b binding, all *variants) (encode, error) {
	if all.err != nil {
		return nil, all.err
	}
	writes := make([]encode, len(all.pointers))
	for i, p := range all.pointers {
		if p.branch == nil {
			return nil, errLost(p.name)
		}
		write, err := e.of(binding{p.branch, b.own, p.goType.Elem()})
		if err != nil {
			return nil, within(p.name, err)
		}
		writes[i] = write
	}
	return func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
		var chosen, count int
		for i, p := range all.pointers {
			if pointer, err := v.FieldByIndexErr(p.index); err == nil && !pointer.IsNil() {
				chosen = i
				count++
			}
		}
		if count != 1 {
			return nil, errField("is a union, and %d of its pointers are set: set exactly one", count)
		}
		p := all.pointers[chosen]
		if b.t.Kind == Union {
			dst = binary.AppendVarint(dst, int64(slices.Index(b.t.Branches, p.branch)))
		}
		dst, err := writes[chosen](dst, v.FieldByIndex(p.index).Elem(), depth)
		return dst, within(p.name, err)
	}, nil
}

var (
	anyType    = reflect.TypeFor[any]()
	anyMapType = reflect.TypeFor[map[string]any]()
)

// needsLabels reports whether a union's named branch decodes to the same Go type as another branch. To keep them
// apart, a field of type any then receives a single-entry map, such as {"bank.Deposited": {"cents": 50}}.
func (t *Type) needsLabels() bool {
	count := map[reflect.Type]int{}
	for _, branch := range t.Branches {
		count[branch.natural()]++
	}
	return slices.ContainsFunc(t.Branches, func(branch *Type) bool { return branch.isNamed() && count[branch.natural()] > 1 })
}

func (t *Type) isNamed() bool { return t.Name != "" && t.meaning == plain }

// takesLabel reports whether a branch is labeled in an ambiguous union. Maps are labeled too, because a bare map
// could be mistaken for a labeled value.
func (t *Type) takesLabel() bool { return t.isNamed() || t.Kind == Map }

// labeled returns the function that reads a branch into an interface or a map, under the branch's label.
func (d *decoders) labeled(b binding, branch *Type) decode {
	if !anyMapType.AssignableTo(reflection.WithoutPointers(b.goType)) {
		return refusal(errField("is a %.100q, which a %v can't tell from the other branches of its union: use a struct with a pointer for each",
			branch.Label(), b.goType))
	}
	read := d.of(binding{branch, b.own, anyType})
	return func(r *reader, v reflect.Value) {
		wrapper := r.makeMap(anyMapType)
		readEntry(r, wrapper, branch.Label(), read)
		pointee(v).Set(wrapper)
	}
}

// labeled returns a function that encodes a map[string]any as a union. If the map's only key is a branch's label,
// that branch is used.
func (e encoders) labeled(b binding) (encode, error) {
	unlabeled, unlabeledErr := e.union(b)
	indexes := map[string]int{}
	writes := make([]encode, len(b.t.Branches))
	for i, branch := range b.t.Branches {
		if !branch.takesLabel() {
			continue
		}
		write, err := e.of(binding{branch, b.own, anyType})
		if err != nil {
			return nil, err
		}
		indexes[branch.Label()] = i
		writes[i] = write
	}
	return func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
		if v.Len() == 1 {
			label := v.MapKeys()[0]
			if i, found := indexes[label.String()]; found {
				return writes[i](binary.AppendVarint(dst, int64(i)), v.MapIndex(label), depth)
			}
		}
		if unlabeledErr != nil {
			return nil, unlabeledErr
		}
		return unlabeled(dst, v, depth)
	}, nil
}
