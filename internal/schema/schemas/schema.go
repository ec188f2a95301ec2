package schemas

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/schema/avro"
	"github.com/leatlog/leat/topology/serde"
)

// maxReferences limits the number of schemas that a schema refers to, directly or indirectly. maxText limits their
// combined size in bytes.
const maxReferences, maxText = 500, 4 << 20

// Errors caused by a record's data. Both wrap serde.ErrFormat.
var (
	// ErrNoSchema means that the data has no schema ID, or one that the registry doesn't know.
	ErrNoSchema = fmt.Errorf("%w: no schema", serde.ErrFormat)
	// ErrInvalid means that a schema cannot be used.
	ErrInvalid = fmt.Errorf("%w: invalid schema", serde.ErrFormat)
)

// invalid returns an [ErrInvalid]. It truncates the message, which may quote the schema.
func invalid(format string, arguments ...any) error {
	return fmt.Errorf("%w: %.500s", ErrInvalid, fmt.Sprintf(format, arguments...))
}

// Schema is a parsed schema. It is safe for concurrent use.
type Schema struct {
	Format sr.SchemaType
	// Types lists the messages of a protobuf file or the branches of an Avro union. Any other schema has exactly one type.
	Types []*Type
	// choose reads the type index at the start of data, and returns the selected type and the remaining data. It is nil
	// if records have no type index.
	choose func(data []byte) (*Type, []byte, error)
	size   int
}

// Size returns the total text length of the schema and its references.
func (s *Schema) Size() int { return s.size }

// Type is one of the top-level types that a schema allows.
type Type struct {
	Format sr.SchemaType
	// Name is the full name of the Avro record or protobuf message, or the title of the JSON schema.
	Name string
	// Several is set if this is one of several records in an Avro union, so that it must be selected by name.
	Several bool
	// Index is the encoded type index, which a record carries between the schema ID and the data.
	Index []byte
	// Exactly one of these is set, depending on Format. JSON compiles the schema on its first call.
	Avro  *avro.Type
	Proto protoreflect.MessageDescriptor
	JSON  func() (*jsonschema.Schema, error)
	// Text is the text of an Avro schema that is not a union.
	Text string
	// MayHaveDefaults is set if a JSON schema's text contains "default".
	MayHaveDefaults bool
	// CaseMatters holds a JSON schema's property names that differ only in case, such as "p" and "P".
	CaseMatters map[string]bool
	// Derived lets callers cache values computed from the type, for as long as the schema itself is cached.
	Derived sync.Map

	files *files // resolves imported types; protobuf only
	// bare is set if the whole Avro schema is just "bytes". Confluent's serializers write such values without Avro's
	// length prefix.
	bare bool
}

// Is reports whether the type has this name. A name without a dot matches in any namespace.
func (t *Type) Is(name string) bool {
	return t.Name == name || t.Name[strings.LastIndexByte(t.Name, '.')+1:] == name
}

// id is a record's schema prefix, padded with zeros. It is either a 0 followed by a 4-byte ID, or a 1 followed by a
// 16-byte GUID.
type id [17]byte

// wire encodes and decodes Confluent's schema ID prefix.
var wire sr.ConfluentHeader

// Prefix returns the record prefix for a schema ID.
func Prefix(id int) []byte {
	prefix, _ := wire.AppendEncode(nil, id, nil) // never fails
	return prefix
}

// Read resolves the schema ID at the start of a key or value, and returns its type and the remaining data. If the
// schema isn't cached, Read waits briefly for it. Unless no registry is configured, errors wrap serde.ErrFormat or
// plan.ErrTemporary.
func (c *Client) Read(data []byte) (*Type, []byte, error) { return c.read(data, c.doubts) }

// read implements Read. If doubts is nil, an unknown ID is a permanent error right away.
func (c *Client) read(data []byte, doubts *doubts) (*Type, []byte, error) {
	var key id
	switch {
	case len(data) >= 5 && data[0] == 0:
		data = data[copy(key[:5], data):]
	case len(data) >= len(key) && data[0] == 1:
		data = data[copy(key[:], data):]
	default:
		return nil, nil, fmt.Errorf("%w: neither the data nor a header has a schema id", ErrNoSchema)
	}
	s, found := c.schemas.Known(key)
	if !found {
		var err error
		if s, err = c.load(key); err != nil {
			if _, unknown := errors.AsType[missing](err); unknown && doubts != nil && doubts.waits(key, time.Now()) {
				err = fmt.Errorf("%w: the schema may be new: %v", plan.ErrTemporary, err)
			}
			return nil, nil, err
		}
	}
	if s.choose == nil {
		return s.Types[0], data, nil
	}
	return s.choose(data)
}

// Pretend registers a schema with this client only, and returns its prefix. The ID is negative, so it can't collide
// with a real one.
func (c *Client) Pretend(s *Schema) []byte {
	var key id
	prefix := Prefix(-int(c.pretended.Add(1)))
	copy(key[:], prefix)
	c.scratch.Store(key, s)
	return prefix
}

func (c *Client) load(key id) (*Schema, error) {
	if s, found := c.scratch.Load(key); found {
		return s.(*Schema), nil
	}
	return c.schemas.Load(c, key, func(ctx context.Context) (*Schema, error) {
		number, guid, _, _ := wire.DecodeIDOrGUID(key[:]) // Read has checked it
		name := guid
		if guid == "" {
			name = fmt.Sprint(number)
		}
		if guid == "" && (number <= 0 || number > math.MaxInt32) {
			return nil, fmt.Errorf("%w: no Schema Registry has the id %s", ErrNoSchema, name)
		}
		var s *Schema
		found, err := c.fetch(ctx, number, guid)
		if errors.Is(err, ErrNotFound) {
			return nil, missing{fmt.Errorf("%w: the Schema Registry does not know the id %s", ErrNoSchema, name)}
		} else if err == nil {
			s, err = c.Parse(ctx, found)
		}
		switch {
		case err == nil:
			return s, nil
		case errors.Is(err, ErrDenied):
			err = fmt.Errorf("%w: %w", plan.ErrTemporary, err)
		case errors.Is(err, ErrRejected):
			err = invalid("%v", err)
		}
		return nil, fmt.Errorf("schema %s: %w", name, err)
	})
}

// fetch retrieves a schema by GUID, or by number if guid is empty.
//
// A plain 404 or 400 response is ambiguous. It may come from a registry that doesn't understand the ID, such as a
// GUID before Confluent 8, which must not stall the app. Or it may come from a proxy that has lost its backend, which
// must not drop the record. So fetch sends a probe to see whether the registry is up. If it is, fetch repeats the
// original request, in case the registry has only just recovered.
func (c *Client) fetch(ctx context.Context, number int, guid string) (sr.Schema, error) {
	get := func() (s sr.Schema, unclear bool, err error) {
		s, err = Ask(c, func(api *sr.Client) (sr.Schema, error) {
			if guid == "" {
				return api.SchemaByID(ctx, number)
			}
			found, err := api.SchemaByGUID(ctx, guid)
			return found.Schema, err
		})
		e, ok := errors.AsType[*statusError](err)
		return s, ok && (e.status == http.StatusNotFound || e.status == http.StatusBadRequest), err
	}
	s, unclear, err := get()
	if !unclear {
		return s, err
	}
	_, other := Ask(c, func(api *sr.Client) (sr.Schema, error) { return api.SchemaByID(ctx, math.MaxInt32) })
	if other != nil && !errors.Is(other, ErrNotFound) {
		return s, err
	}
	if s, unclear, err = get(); unclear {
		c.down.Store(nil)
		return s, ErrNotFound
	}
	return s, err
}

// source is a schema's text, and the name under which other schemas refer to it.
type source struct{ name, text string }

// Parse fetches a schema's references and parses the schema.
func (c *Client) Parse(ctx context.Context, text sr.Schema) (s *Schema, err error) {
	r := references{client: c, seen: map[sr.SchemaReference]bool{}}
	if err := r.collect(ctx, "", text); err != nil {
		return nil, err
	}
	defer refusePanic(&err)
	s = &Schema{Format: text.Type, size: r.size}
	switch text.Type {
	case sr.TypeAvro:
		err = s.parseAvro(r.sources)
	case sr.TypeProtobuf:
		err = s.parseProtobuf(r.sources)
	default:
		err = s.parseJSON(r.sources)
	}
	if err != nil {
		return nil, invalid("%v", err)
	}
	return s, nil
}

// refusePanic turns a panic in a library into an error, so that a bad schema can't crash the process.
func refusePanic(err *error) {
	if v := recover(); v != nil {
		*err = invalid("%v", plan.Recovered(v))
	}
}

// references collects the text of a schema and of everything it refers to.
type references struct {
	client *Client
	seen   map[sr.SchemaReference]bool
	// sources is in dependency order, so the root schema comes last.
	sources []source
	size    int
}

func (r *references) collect(ctx context.Context, name string, s sr.Schema) error {
	r.size += len(s.Schema)
	if r.size > maxText {
		return invalid("with its references it is larger than %d MiB", maxText>>20)
	}
	for _, to := range s.References {
		if r.seen[to] {
			continue
		}
		r.seen[to] = true
		if len(r.seen) > maxReferences {
			return invalid("it has more than %d references", maxReferences)
		}
		if strings.Trim(to.Subject, ".") == "" {
			return invalid("it refers to the subject %q", to.Subject)
		}
		found, err := Ask(r.client, func(api *sr.Client) (sr.SubjectSchema, error) {
			return api.SchemaByVersion(sr.WithParams(ctx, sr.ShowDeleted), to.Subject, to.Version)
		})
		if errors.Is(err, ErrNotFound) {
			return missing{invalid("it refers to version %d of subject %q, which does not exist", to.Version, to.Subject)}
		} else if err != nil {
			return err
		}
		if err := r.collect(ctx, to.Name, found.Schema); err != nil {
			return err
		}
	}
	r.sources = append(r.sources, source{name, s.Schema})
	return nil
}
