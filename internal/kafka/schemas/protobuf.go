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

	// Schemas import the well-known types without a reference.
	_ "google.golang.org/protobuf/types/known/anypb"
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/fieldmaskpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/leatlog/leat/topology/serde"
)

// maxNesting limits the depth of messages, and maxBrackets that of the recursion in the parser.
const maxNesting, maxBrackets = 100, 20_000

// parseProtobuf links the files leniently. Registries have built-in files that schemas import without a reference. If one is not among
// builtInFiles, a field whose type is in it is unknown, and all others can be read.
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
			continue // two references to different versions of one file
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
		if len(data) > 0 && data[0] == 0 { // the short form for the first message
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

// declaredMessage returns the message with an index in a text with fields such as map<string, int32>. The parser adds a message for the
// entries of each. Confluent's Java client counts only the messages in the text, and the others count the added ones, too. The first
// is assumed, unless the index is too great for that.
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

// addMessages adds the types. If the entries of maps are implied, they have no index, see declaredMessage.
func (s *Schema) addMessages(messages protoreflect.MessageDescriptors, parent []int, implied bool, byMessage map[protoreflect.MessageDescriptor]*Type) {
	for i, next := 0, 0; i < messages.Len() && len(parent) < maxNesting; i++ {
		m := messages.Get(i)
		index := append(slices.Clip(parent), next)
		if implied && m.IsMapEntry() {
			continue
		}
		next++
		prefix, _ := wire.AppendEncode(nil, 0, index) // it has no errors
		byMessage[m] = &Type{Format: sr.TypeProtobuf, Name: string(m.FullName()), Index: prefix[len(Prefix(0)):], Proto: m}
		s.Types = append(s.Types, byMessage[m])
		s.addMessages(m.Messages(), index, implied, byMessage)
	}
}

// describeFile reads a .proto file, or a file descriptor in base64, which is what most clients register. shortMaps is set if the text
// has a field such as map<string, int32>, and so does not declare the message for its entries.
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
	// The checks of the parser refuse "option map_entry = true", with which registries print maps. Linking checks the file anyway.
	result, err := parser.ResultFromAST(tree, false, handler)
	if err == nil {
		shortMaps = hasMapEntry(result.FileDescriptorProto().MessageType) // the options in the text have no effect yet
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

// files are the references of a schema, and behind them the files that registries have built in.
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

// BuiltIn reports whether registries have a .proto file without a reference.
func BuiltIn(path string) bool {
	return strings.HasPrefix(path, "google/protobuf/") || strings.HasPrefix(path, "google/type/") || strings.HasPrefix(path, "confluent/")
}
