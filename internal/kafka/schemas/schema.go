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

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/avro"
	"github.com/leatlog/leat/topology/serde"
)

// maxReferences and maxText limit a schema together with all that it refers to. maxText is in bytes.
const maxReferences, maxText = 500, 4 << 20

// Errors of data. They are a serde.ErrFormat, too.
var (
	// ErrNoSchema means that the data has no schema id, or one that the registry does not know.
	ErrNoSchema = fmt.Errorf("%w: no schema", serde.ErrFormat)
	// ErrInvalid means that a schema cannot be used.
	ErrInvalid = fmt.Errorf("%w: invalid schema", serde.ErrFormat)
)

// invalid limits the message, because it can quote the schema.
func invalid(format string, arguments ...any) error {
	return fmt.Errorf("%w: %.500s", ErrInvalid, fmt.Sprintf(format, arguments...))
}

// Schema is a parsed schema. It is safe for concurrent use.
type Schema struct {
	Format sr.SchemaType
	// Types has at least one type: the messages of a protobuf file, the branches of an Avro union, or else the whole schema.
	Types []*Type
	// choose returns the type that the beginning of data selects, and the rest of data. It is nil if there is no such beginning.
	choose func(data []byte) (*Type, []byte, error)
	size   int
}

// Size returns the length of the texts of the schema and its references.
func (s *Schema) Size() int { return s.size }

// Type is a type of which a schema allows records.
type Type struct {
	Format sr.SchemaType
	// Name is the full name of the Avro record or protobuf message, or the title of the JSON schema.
	Name string
	// Several is set for a record in an Avro union with other records. Only its name tells it from them.
	Several bool
	// Index selects the type. In a record it is between the schema id and the data.
	Index []byte
	// The field for the format is set. JSON compiles the schema when it is first called.
	Avro  *avro.Type
	Proto protoreflect.MessageDescriptor
	JSON  func() (*jsonschema.Schema, error)
	// Text is the text of an Avro schema that is not a union.
	Text string
	// MayHaveDefaults is set for a JSON schema that contains the word.
	MayHaveDefaults bool
	// CaseMatters has the names of properties that a JSON schema also has in another case, such as "p" and "P".
	CaseMatters map[string]bool
	// Derived is for what callers compute from the type. It lives as long as the schema is cached.
	Derived sync.Map

	files *files // of a protobuf schema
	// bare is set for an Avro schema that is only bytes. Confluent's serializers write them without the length that Avro has.
	bare bool
}

// Is reports whether the type has this name. A name without a dot matches in any namespace.
func (t *Type) Is(name string) bool {
	return t.Name == name || t.Name[strings.LastIndexByte(t.Name, '.')+1:] == name
}

// id is the prefix of a record, padded with zeros: 0 and a number of 4 bytes, or 1 and a GUID of 16 bytes.
type id [17]byte

// wire is the format of prefixes.
var wire sr.ConfluentHeader

// Prefix returns the prefix for a schema id.
func Prefix(id int) []byte {
	prefix, _ := wire.AppendEncode(nil, id, nil) // it has no errors
	return prefix
}

// Read returns the type of a key or value that begins with a schema id, and the encoded data. If the schema is not cached, it waits
// for a short time. Its error is a serde.ErrFormat or a plan.ErrTemporary, unless there is no registry.
func (c *Client) Read(data []byte) (*Type, []byte, error) { return c.read(data, c.doubts) }

// read is Read. If doubts is nil, an id that the registry does not know is an error at once.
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

// Pretend returns a prefix with which this client reads a schema that is not registered. No registry has such an id.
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

// fetch gets the schema with an id, or with a GUID if that is not "".
//
// A registry answers some ids with a plain 404 or 400, such as GUIDs before Confluent 8. So does a proxy that has lost its
// backend. The first must not stop the app and the second must not drop a record. Another request tells them apart. After it, the
// first one is repeated, because the registry may have returned in between.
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

// source is the text of a schema, and the name by which another one refers to it.
type source struct{ name, text string }

// Parse gets the references of a schema, and parses it.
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

// refusePanic turns a panic of a library into an error, so that no schema ends the process.
func refusePanic(err *error) {
	if v := recover(); v != nil {
		*err = invalid("%v", plan.Recovered(v))
	}
}

// references collects the texts of a schema.
type references struct {
	client *Client
	seen   map[sr.SchemaReference]bool
	// sources has each text after those that it refers to, so the schema itself is the last.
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
