package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// maxVersions limits how many of a subject's versions are tried.
const maxVersions = 100

// allVersions makes sr.Client.CheckCompatibility compare a schema with all versions of a subject.
const allVersions = -2

// writer encodes one member for one topic's keys or values.
type writer struct {
	member      *member
	prefix      []byte
	encode      encoder
	description string
}

// Size returns 0, so writers don't count toward the cache's limit. Their number depends only on the program, not on
// its input.
func (*writer) Size() int { return 0 }

type writerKey struct {
	member *member
	at     serde.Place
}

// definition is a schema to register, along with the files that it imports. For an imported file, name is both its
// import path and its subject.
type definition struct {
	name, text string
	imports    []definition
}

// Prepare implements serde.Schema.
func (s *set) Prepare(ctx context.Context, at serde.Place, dryRun bool) (string, error) {
	if s.err != nil {
		return "", s.err
	}
	var descriptions []string
	for _, m := range s.members {
		w, err := m.findWriter(ctx, at, dryRun)
		if err != nil {
			return "", err
		}
		descriptions = append(descriptions, w.description)
		if !dryRun {
			s.writers.Put(writerKey{m, at}, w)
		}
	}
	return strings.Join(descriptions, ", "), nil
}

// encode appends a value. last caches the caller's most recent writer. An app prepares its writers at startup, so
// only standalone clients contact the registry here.
func (s *set) encode(c *schemas.Client, at serde.Place, last *atomic.Pointer[writer], dst []byte, from any) (_ []byte, err error) {
	m := s.members[0]
	if s.oneOf {
		if m, from, err = s.chosen(from); err != nil {
			return nil, err
		}
	}
	w := last.Load()
	if w == nil || w.member != m {
		if w, err = s.writer(c, writerKey{m, at}); err != nil {
			return nil, err
		}
		last.Store(w)
	}
	return w.encode(append(dst, w.prefix...), from)
}

func (s *set) writer(c *schemas.Client, key writerKey) (*writer, error) {
	if w, found := s.writers.Known(key); found {
		return w, nil
	}
	m := key.member
	at := key.at
	return s.writers.Load(c, key, func(ctx context.Context) (*writer, error) { return m.findWriter(ctx, at, false) })
}

// search looks for the schema with which a member is written.
type search struct {
	*member
	client  *schemas.Client
	subject string
	dryRun  bool
	scratch bool // see serde.Registry
}

// findWriter chooses or registers the schema of a member. The result of a dry run has only a description.
func (m *member) findWriter(ctx context.Context, at serde.Place, dryRun bool) (*writer, error) {
	s := search{m, schemas.Of(at.Registry), TopicName(at.Topic, at.Key, m.name), dryRun, at.Registry != nil && at.Registry.Scratch}
	if m.subject != nil {
		s.subject = m.subject(at.Topic, at.Key, m.name)
	}
	if strings.Trim(s.subject, ".") == "" {
		return nil, fmt.Errorf("the subject of %v is %q: use Name, or another Subject", m.goType, s.subject)
	}
	w, err := s.run(ctx, at.Key)
	if err != nil {
		return nil, fmt.Errorf("%v in subject %q: %w", m.goType, s.subject, err)
	}
	return w, nil
}

func (s search) run(ctx context.Context, key bool) (*writer, error) {
	versions, err := s.client.Versions(ctx, s.subject)
	switch {
	case err != nil:
		return nil, err
	case s.register && (!key || len(versions) == 0):
		return s.add(ctx, len(versions) > 0)
	case len(versions) == 0:
		return nil, errors.New("the subject does not exist: register a schema for it, or give the serde the option schema.Register()")
	}
	advice := "change the Go type, register a version that fits, or give the serde the option schema.Register()"
	slices.Sort(versions)
	if key {
		advice = "change the Go type, or write to a new topic, because a new version would move every key to another partition"
	} else {
		slices.Reverse(versions)
	}
	var first error
	for _, version := range versions[:min(len(versions), maxVersions)] {
		found, prefix, err := s.client.Version(ctx, s.subject, version)
		if err != nil && !errors.Is(err, schemas.ErrInvalid) {
			return nil, err
		} else if err == nil {
			var w *writer
			if w, err = s.writerOf(found, prefix); err == nil {
				w.description = fmt.Sprintf("version %d of %s", version, s.subject)
				return w, nil
			}
		}
		first = cmp.Or(first, fmt.Errorf("no version fits: in version %d, %w: %s", version, err, advice))
	}
	return nil, first
}

// typeIn returns the member's type in a schema.
func (m *member) typeIn(s *schemas.Schema) (*schemas.Type, error) {
	if s.Format != m.format {
		return nil, fmt.Errorf("the format is %v and not %v", s.Format, m.format)
	}
	i := slices.IndexFunc(s.Types, func(t *schemas.Type) bool { return t.Name == m.name })
	if i < 0 {
		i = slices.IndexFunc(s.Types, func(t *schemas.Type) bool { return t.Is(m.name) })
	}
	if i >= 0 {
		return s.Types[i], nil
	}
	// If the schema has just one type, its name doesn't have to match, unless readers match by name. See set.newReader.
	types := slices.DeleteFunc(slices.Clone(s.Types), func(t *schemas.Type) bool { return t.Name == "null" })
	if len(types) == 1 && !m.inOneOf && m.format != sr.TypeProtobuf {
		return types[0], nil
	}
	return nil, fmt.Errorf("no type has the name %q", m.name)
}

func (m *member) writerOf(s *schemas.Schema, prefix []byte) (*writer, error) {
	t, err := m.typeIn(s)
	if err != nil {
		return nil, err
	}
	encode, err := m.encoder(t)
	return &writer{member: m, prefix: slices.Concat(prefix, t.Index), encode: encode}, err
}

// add registers the member's own schema, unless the subject has it.
func (s search) add(ctx context.Context, hasVersions bool) (*writer, error) {
	defined, err := s.codec.definition()
	if err != nil {
		return nil, err
	}
	own, complete, err := s.withReferences(ctx, defined)
	if err != nil {
		return nil, err
	}
	var found sr.SubjectSchema
	if complete {
		if found, err = s.lookUp(ctx, s.subject, own); err != nil {
			return nil, err
		}
	}
	if found.ID == 0 && hasVersions {
		if err := s.checkCompatible(ctx, own, complete); err != nil {
			return nil, err
		}
	}
	if !complete && s.scratch {
		return nil, errors.New("a file that it imports is not registered, and a replay registers nothing: register the file first")
	} else if !complete {
		return &writer{}, nil
	}
	parsed, err := s.client.Parse(ctx, own)
	if err != nil {
		return nil, err
	}
	if w, err := s.writerOf(parsed, nil); err != nil || s.dryRun { // check before registering, since a Definition may not fit the Go type
		return w, err
	}
	if found.ID == 0 && s.scratch {
		return s.writerOf(parsed, s.client.Pretend(parsed))
	} else if found.ID == 0 {
		found.ID, err = s.create(ctx, s.subject, own)
		if err != nil {
			return nil, err
		}
	}
	if s.format == sr.TypeProtobuf {
		if parsed, err = s.stored(ctx, found.ID); err != nil {
			return nil, err
		}
	}
	w, err := s.writerOf(parsed, schemas.Prefix(found.ID))
	if err == nil {
		w.description = fmt.Sprintf("id %d in %s", found.ID, s.subject)
	}
	return w, err
}

// stored fetches a schema in the form that readers will see. The registry converts a file descriptor to text, which
// can change the message indexes.
func (s search) stored(ctx context.Context, id int) (*schemas.Schema, error) {
	found, err := schemas.Ask(s.client, func(api *sr.Client) (sr.Schema, error) { return api.SchemaByID(ctx, id) })
	if errors.Is(err, schemas.ErrNotFound) {
		return nil, fmt.Errorf("%w: the new id %d is %v", plan.ErrTemporary, id, err)
	} else if err != nil {
		return nil, err
	}
	return s.client.Parse(ctx, found)
}

// lookUp finds a schema in a subject. It returns the zero value if the schema isn't registered there.
func (s search) lookUp(ctx context.Context, subject string, own sr.Schema) (sr.SubjectSchema, error) {
	found, err := schemas.Ask(s.client, func(api *sr.Client) (sr.SubjectSchema, error) { return api.LookupSchema(ctx, subject, own) })
	if errors.Is(err, schemas.ErrNotFound) {
		return sr.SubjectSchema{}, nil
	}
	return found, err
}

func (s search) create(ctx context.Context, subject string, own sr.Schema) (id int, err error) {
	return schemas.Ask(s.client, func(api *sr.Client) (int, error) { return api.RegisterSchema(ctx, subject, own, -1, -1) })
}

// withReferences registers a definition's imports, and returns the definition as a schema. A dry run registers
// nothing, so complete is false if an import is missing.
func (s search) withReferences(ctx context.Context, d definition) (own sr.Schema, complete bool, err error) {
	own = sr.Schema{Type: s.format, Schema: d.text}
	for _, imported := range d.imports {
		other, complete, err := s.withReferences(ctx, imported)
		if err != nil || !complete {
			return own, false, err
		}
		found, err := s.lookUp(ctx, imported.name, other)
		if err == nil && found.ID == 0 && !s.dryRun && !s.scratch {
			if _, err = s.create(ctx, imported.name, other); err == nil {
				found, err = schemas.Ask(s.client, func(api *sr.Client) (sr.SubjectSchema, error) { return api.LookupSchema(ctx, imported.name, other) })
			}
		}
		if err != nil {
			return own, false, fmt.Errorf("the import %q: %w", imported.name, err)
		} else if found.ID == 0 {
			return own, false, nil
		}
		own.References = append(own.References, sr.SchemaReference{Name: imported.name, Subject: imported.name, Version: found.Version})
	}
	return own, true, nil
}

// checkCompatible returns an error if the member's schema can't become the subject's next version. The registry has
// the final say. But not every registry names the offending field, so we first compare with the latest version
// locally.
func (s search) checkCompatible(ctx context.Context, own sr.Schema, complete bool) error {
	const advice = "change the Go type, or write to a new topic"
	level, err := schemas.Ask(s.client, func(api *sr.Client) (sr.CompatibilityLevel, error) {
		result := api.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), s.subject)[0]
		return result.Level, result.Err
	})
	if err == nil && level > sr.CompatNone { // we may lack permission to read the level; the registry still checks below
		latest, _, err := s.client.Version(ctx, s.subject, schemas.Latest)
		if err != nil {
			return err
		}
		old, err := s.typeIn(latest)
		if err == nil {
			name := level.String()
			err = s.compare(old, !strings.HasPrefix(name, "FORWARD"), !strings.HasPrefix(name, "BACKWARD"))
		}
		if err != nil && (old != nil || latest.Format != s.format) { // a missing type is fine: a protobuf file may gain a message
			return fmt.Errorf("the schema is not compatible with the latest version under the rule %v: %w: %s", level, err, advice)
		}
	}
	if !complete {
		return nil
	}
	version := schemas.Latest
	if strings.HasSuffix(level.String(), "TRANSITIVE") {
		version = allVersions
	}
	result, err := schemas.Ask(s.client, func(api *sr.Client) (sr.CheckCompatibilityResult, error) {
		return api.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), s.subject, version, own)
	})
	if err == nil && !result.Is {
		return fmt.Errorf("the Schema Registry finds the schema incompatible with its subject: %.1000q: %s", strings.Join(result.Messages, "; "), advice)
	}
	return err
}
