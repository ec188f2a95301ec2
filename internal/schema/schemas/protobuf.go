package schemas

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	// Register protobuf's well-known types, because schemas can import them without declaring a reference.
	_ "google.golang.org/protobuf/types/known/anypb"
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/fieldmaskpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/leatlog/leat/topology/serde"
)

// maxNesting limits how deeply messages are nested. maxBrackets bounds the parser's recursion.
const maxNesting, maxBrackets = 100, 20_000

// parseProtobuf parses and links the files leniently. Schemas can import a registry's built-in files without
// declaring a reference. If such a file isn't in builtInFiles, fields that use its types are treated as unknown, and
// the other fields remain readable.
func (s *Schema) parseProtobuf(sources []source) error {
	var (
		known   files
		file    protoreflect.FileDescriptor
		implied bool
	)
	for _, source := range sources {
		described, shortMaps, err := describeFile(cmp.Or(source.name, "leat-schema.proto"), source.text)
		if err != nil {
			return err
		}
		implied = shortMaps
		if _, err := known.Files.FindFileByPath(described.GetName()); err == nil {
			continue // another version of this file was already added, so keep that one
		}
		known.repair(described)
		if file, err = (protodesc.FileOptions{AllowUnresolvable: true}).New(described, &known); err == nil {
			err = known.RegisterFile(file)
		}
		if err != nil {
			return err
		}
	}
	byMessage := map[protoreflect.MessageDescriptor]*Type{}
	s.addMessages(file.Messages(), nil, implied, byMessage)
	if len(s.Types) == 0 {
		return errors.New("it has no message")
	}
	for _, t := range s.Types {
		t.files = &known
	}
	s.choose = func(data []byte) (*Type, []byte, error) {
		if len(data) > 0 && data[0] == 0 { // a single 0 byte is shorthand for the first message
			return s.Types[0], data[1:], nil
		}
		index, data, err := wire.DecodeIndex(data, maxNesting)
		var chosen *Type
		for messages := file.Messages(); err == nil && len(index) > 0; index = index[1:] {
			chosen = nil
			if index[0] < 0 || index[0] >= messages.Len() {
				break
			}
			m := messages.Get(index[0])
			if implied {
				m = declaredMessage(messages, index[0])
			}
			chosen, messages = byMessage[m], m.Messages()
		}
		if chosen == nil {
			return nil, nil, fmt.Errorf("%w: the data selects no message of its protobuf schema", serde.ErrFormat)
		}
		return chosen, data, nil
	}
	return nil
}

// declaredMessage resolves a message index in a schema that has map fields. The parser generates an entry message for
// each map field. Confluent's Java client leaves those generated messages out when it numbers messages, while other
// clients count them. We assume Java's numbering unless that puts the index out of range.
func declaredMessage(messages protoreflect.MessageDescriptors, index int) protoreflect.MessageDescriptor {
	for i, declared := 0, 0; i < messages.Len(); i++ {
		if m := messages.Get(i); !m.IsMapEntry() {
			declared++
			if declared > index {
				return m
			}
		}
	}
	return messages.Get(index)
}

// addMessages adds a Type for each message, recursively. If implied is set, generated map entry messages aren't
// numbered. See declaredMessage.
func (s *Schema) addMessages(messages protoreflect.MessageDescriptors, parent []int, implied bool, byMessage map[protoreflect.MessageDescriptor]*Type) {
	for i, next := 0, 0; i < messages.Len() && len(parent) < maxNesting; i++ {
		m := messages.Get(i)
		index := append(slices.Clip(parent), next)
		if implied && m.IsMapEntry() {
			continue
		}
		next++
		prefix, _ := wire.AppendEncode(nil, 0, index) // never fails
		byMessage[m] = &Type{Format: sr.TypeProtobuf, Name: string(m.FullName()), Index: prefix[len(Prefix(0)):], Proto: m}
		s.Types = append(s.Types, byMessage[m])
		s.addMessages(m.Messages(), index, implied, byMessage)
	}
}

// describeFile parses either .proto source or a base64 file descriptor, which is what most clients register.
// shortMaps reports whether the source uses map<K, V> syntax instead of declaring entry messages.
func describeFile(name, text string) (_ *descriptorpb.FileDescriptorProto, shortMaps bool, _ error) {
	if encoded, err := base64.StdEncoding.DecodeString(text); err == nil {
		described := new(descriptorpb.FileDescriptorProto)
		err := proto.UnmarshalOptions{RecursionLimit: maxNesting}.Unmarshal(encoded, described)
		described.Name = &name
		return described, false, err
	}
	if strings.Count(text, "{")+strings.Count(text, "[")+strings.Count(text, "<") > maxBrackets {
		return nil, false, fmt.Errorf("it has more than %d brackets", maxBrackets)
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(name, strings.NewReader(text), handler)
	if err != nil {
		return nil, false, err
	}
	// Skip the parser's validation, which rejects the "option map_entry = true" that registries print for maps. Linking
	// validates the file anyway.
	result, err := parser.ResultFromAST(tree, false, handler)
	if err == nil {
		shortMaps = hasMapEntry(result.FileDescriptorProto().MessageType) // options aren't interpreted yet, so this finds only generated entries
		_, err = options.InterpretUnlinkedOptions(result)
	}
	if err != nil {
		return nil, false, err
	}
	return result.FileDescriptorProto(), shortMaps, nil
}

func hasMapEntry(messages []*descriptorpb.DescriptorProto) bool {
	return slices.ContainsFunc(messages, func(m *descriptorpb.DescriptorProto) bool {
		return m.GetOptions().GetMapEntry() || hasMapEntry(m.NestedType)
	})
}

// files resolves imports against a schema's references, falling back to the registries' built-in files.
type files struct{ protoregistry.Files }

func (f *files) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if file, err := f.Files.FindFileByPath(path); err == nil {
		return file, nil
	}
	if file, err := builtInFiles().FindFileByPath(path); err == nil {
		return file, nil
	}
	return protoregistry.GlobalFiles.FindFileByPath(path)
}

func (f *files) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	if d, err := f.Files.FindDescriptorByName(name); err == nil {
		return d, nil
	}
	if d, err := builtInFiles().FindDescriptorByName(name); err == nil {
		return d, nil
	}
	if d, err := protoregistry.GlobalFiles.FindDescriptorByName(name); err == nil && BuiltIn(d.ParentFile().Path()) {
		return d, nil
	}
	return nil, protoregistry.NotFound
}

// BuiltIn reports whether registries provide a .proto file implicitly, so that importing it needs no reference.
func BuiltIn(path string) bool {
	return strings.HasPrefix(path, "google/protobuf/") || strings.HasPrefix(path, "google/type/") || strings.HasPrefix(path, "confluent/")
}
