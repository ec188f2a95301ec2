package schemas

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// repair fixes flaws that protoc would reject but that don't affect the encoding. Such files exist because registries
// don't use protoc, and Java's protobuf library is more lenient than Go's.
func (f *files) repair(file *descriptorpb.FileDescriptorProto) {
	file.Dependency = append(file.Dependency, f.usedFiles(file.MessageType)...)
	// Make all imports public, so that their types are also visible to files that import this one.
	seen := map[string]bool{file.GetName(): true}
	var imports []string
	var public []int32
	for _, name := range file.Dependency {
		if !seen[name] {
			seen[name] = true
			public = append(public, int32(len(imports)))
			imports = append(imports, name)
		}
	}
	file.Dependency = imports
	file.PublicDependency = public
	file.WeakDependency = nil
	file.Service = nil
	file.SourceCodeInfo = nil
	file.Extension = withoutOptions(file.Extension)
	repairTypes(file.MessageType, file.EnumType, file.GetSyntax() == "proto3")
}

// usedFiles returns the known files that define the messages' field types, whether or not they are imported.
func (f *files) usedFiles(messages []*descriptorpb.DescriptorProto) (paths []string) {
	for _, m := range messages {
		for _, field := range m.Field {
			if found, err := f.FindDescriptorByName(protoreflect.FullName(strings.TrimPrefix(field.GetTypeName(), "."))); err == nil {
				paths = append(paths, found.ParentFile().Path())
			}
		}
		paths = append(paths, f.usedFiles(m.NestedType)...)
	}
	return paths
}

// withoutOptions removes the extensions that declare custom options.
func withoutOptions(extensions []*descriptorpb.FieldDescriptorProto) []*descriptorpb.FieldDescriptorProto {
	return slices.DeleteFunc(extensions, func(f *descriptorpb.FieldDescriptorProto) bool {
		return strings.Contains(f.GetExtendee(), "google.protobuf.")
	})
}

func repairTypes(messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto, proto3 bool) {
	for _, m := range messages {
		m.ReservedName = nil
		m.ReservedRange = nil
		m.Extension = withoutOptions(m.Extension)
		names := map[string]bool{}
		for _, f := range m.Field {
			names[f.GetName()] = true
		}
		for _, f := range m.Field {
			if names[f.GetJsonName()] { // two fields have the same JSON name, so one would hide the other
				f.JsonName = f.Name
			}
			if proto3 {
				f.DefaultValue = nil
			}
			if f.GetLabel() != descriptorpb.FieldDescriptorProto_LABEL_REPEATED && f.Options != nil {
				f.Options.Packed = nil
			}
		}
		repairTypes(m.NestedType, m.EnumType, proto3)
	}
	for _, e := range enums {
		numbers := map[int32]bool{}
		for _, v := range e.Value {
			numbers[v.GetNumber()] = true
		}
		e.ReservedName = nil
		e.ReservedRange = nil
		if e.Options == nil {
			e.Options = new(descriptorpb.EnumOptions)
		}
		e.Options.AllowAlias = new(len(numbers) < len(e.Value))
		if !proto3 {
			continue
		}
		separateSymbols(e)
		// In proto3 the first value must be 0.
		zero := &descriptorpb.EnumValueDescriptorProto{Name: new(e.GetName() + "_IS_NOT_SET"), Number: new(int32(0))}
		if i := slices.IndexFunc(e.Value, func(v *descriptorpb.EnumValueDescriptorProto) bool { return v.GetNumber() == 0 }); i >= 0 {
			zero = e.Value[i]
			e.Value = slices.Delete(e.Value, i, i+1)
		}
		e.Value = slices.Insert(e.Value, 0, zero)
	}
}

// separateSymbols renames enum values that Go's protobuf library would reject as duplicates. The library ignores case
// and the enum's prefix, so in enum Color, red conflicts with COLOR_RED. The later value has its number appended.
func separateSymbols(e *descriptorpb.EnumDescriptorProto) {
	prefix := regexp.MustCompile(`(?i)^_*` + strings.Join(strings.Split(strings.ReplaceAll(regexp.QuoteMeta(e.GetName()), "_", ""), ""), "_*") + `_*`)
	numbers := map[string]int32{}
	for _, v := range e.Value {
		words := strings.FieldsFunc(cmp.Or(prefix.ReplaceAllString(v.GetName(), ""), v.GetName()), func(c rune) bool { return c == '_' })
		plain := strings.ToLower(strings.Join(words, "_"))
		if number, taken := numbers[plain]; taken && number != v.GetNumber() {
			v.Name = new(fmt.Sprintf("%s_%d", v.GetName(), uint32(v.GetNumber())))
		} else {
			numbers[plain] = v.GetNumber()
		}
	}
}
