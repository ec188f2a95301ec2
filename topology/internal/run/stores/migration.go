package stores

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// This file converts stored values whose type has changed.
//
// An operator with migrations wraps the serde for its values, in one of two ways:
//
//   - A store's wrapper encodes exactly like the plain serde, and only carries the migrations. The deploy's rebuild applies
//     them to all rows (see rewrite.go), so a later program can do without them.
//   - Nobody can rewrite an internal topic or a Permanent store. Their wrapper tags each value with its version (see
//     statekey.AppendTag), and converts older versions as it decodes them.
//
// Correctness depends on these rules:
//
//   - A program can read every version that may be stored. The plan lists the versions and their shapes, and
//     deploy.Compare refuses a program that lacks one.
//   - Programs that write different versions never own tasks at the same time, because their structures differ.
//   - Bytes are copied from a topic to a store only if both serdes are plain JSON. See [run.Inlet.ValueEncoder].
//   - A migration belongs to one operator, and isn't inherited downstream (see [Untagged]). Otherwise a conversion
//     from dollars to cents would also apply to every downstream store with the same Go type.

// Migration converts values from Version-1 to Version.
type Migration struct {
	Version int
	// From and To are the conversion's input and output types. Old is the serde for From.
	From, To reflect.Type
	Old      run.Format
	decode   func([]byte) (any, error)
	convert  func(any) (any, error)
	// wrap adds a chain of migrations to current, a serde for the type To. This migration must be the last in the chain.
	wrap func(current run.Format, m *migrations) run.Format
}

var errNilMigration = errors.New("it returned nil: return a value, because a migration cannot remove a row")

// NewMigration returns the migration to a version.
func NewMigration[Old, New any](version int, old run.Serde[Old], f func(Old) New) *Migration {
	null := run.NullCheck[New]()
	return &Migration{
		Version: version, From: reflect.TypeFor[Old](), To: reflect.TypeFor[New](), Old: old,
		decode: func(src []byte) (any, error) { return old.Decode(src) },
		convert: func(value any) (_ any, err error) {
			defer plan.Catch(&err) // queries also convert values, outside the task's panic handling
			converted := f(value.(Old))
			if run.IsNull(null, converted) {
				return nil, errNilMigration
			}
			return converted, nil
		},
		wrap: func(current run.Format, m *migrations) run.Format {
			if m.hasTags {
				return taggedSerde[New]{m, current.(run.Serde[New])}
			}
			return uniformSerde[New]{m, current.(run.Serde[New])}
		},
	}
}

// migrations is the part of a [taggedSerde] or a [uniformSerde] that does not depend on its type.
type migrations struct {
	// steps lists the migrations, oldest first and without gaps. version is the current version, which the last step
	// produces.
	steps   []*Migration
	version int
	plain   run.Format
	hasTags bool
}

type taggedSerde[T any] struct {
	*migrations
	current run.Serde[T]
}

func (m *migrations) chain() *migrations { return m }

// Tagged is a marker method. It tells package run that values start with a version tag, so dead letters must not fall
// back to plain JSON.
func (s taggedSerde[T]) Tagged() {}

// migrationsOf returns nil for a serde without migrations.
func migrationsOf(s run.Format) *migrations {
	if m, ok := s.(interface{ chain() *migrations }); ok {
		return m.chain()
	}
	return nil
}

// Name implements Serde.
func (s taggedSerde[T]) Name() string { return plan.MigratedFormat(s.plain.Name()) }

// Check implements the method that serde.Check calls.
func (m *migrations) Check() error { return serde.Check(m.plain) }

// Append implements Serde.
func (s taggedSerde[T]) Append(dst []byte, v T) ([]byte, error) {
	return s.current.Append(statekey.AppendTag(dst, s.version), v)
}

// Decode implements Serde.
func (s taggedSerde[T]) Decode(src []byte) (v T, err error) {
	version, src := statekey.CutTag(src)
	if version == s.version {
		return s.current.Decode(src)
	}
	converted, err := s.migrate(version, src)
	if err != nil {
		return v, err
	}
	return converted.(T), nil
}

type uniformSerde[T any] struct {
	*migrations
	run.Serde[T]
}

// upgrader is a [uniformSerde] of any type.
type upgrader interface {
	chain() *migrations
	upgrade(stored []byte, untagged int) ([]byte, error)
}

// upgrade returns a value in the current version, without a tag. untagged is the version of a value that has no tag.
func (s uniformSerde[T]) upgrade(stored []byte, untagged int) ([]byte, error) {
	version, value := statekey.CutTag(stored)
	if len(value) == len(stored) {
		version = untagged
	}
	if version == s.version {
		return value, nil
	}
	converted, err := s.migrate(version, value)
	if err != nil {
		return nil, err
	}
	return s.Append([]byte{}, converted.(T))
}

// ToLetter tags an encoded value for a dead letter, which no deploy rewrites.
func (s uniformSerde[T]) ToLetter(value []byte) []byte {
	return append(statekey.AppendTag(nil, s.version), value...)
}

// FromLetter is the reverse of ToLetter. It also converts the letters from before a migration.
func (s uniformSerde[T]) FromLetter(value []byte) ([]byte, error) {
	return s.upgrade(value, s.oldest())
}

// oldest returns the first version that the migrations can convert.
func (m *migrations) oldest() int { return m.version - len(m.steps) }

// migrate decodes a value of another version, and converts it to the current one.
func (m *migrations) migrate(version int, src []byte) (any, error) {
	oldest := m.oldest()
	if version < oldest || version > m.version {
		return nil, fmt.Errorf("%w: the value has version %d, but this program reads versions %d to %d: run one that has the migrations for it",
			serde.ErrFormat, version, oldest, m.version)
	}
	steps := m.steps[version-oldest:]
	value, err := steps[0].decode(src)
	if err != nil {
		return nil, fmt.Errorf("a value of version %d: %w", version, err)
	}
	for _, step := range steps {
		if value, err = step.convert(value); err != nil {
			return nil, fmt.Errorf("the function of Migrate(%d, ...): %w", step.Version, err)
		}
	}
	return value, nil
}

// Migrated attaches migrations to s. From the candidates, it picks the latest migration that
// produces s's type, plus the unbroken chain of migrations leading up to it. If no migration applies, it returns the
// plain serde. hasTags is set for values that a deploy can't rewrite.
func Migrated(s run.Format, candidates []*Migration, hasTags bool) run.Format {
	s = Untagged(s)
	var steps []*Migration
	for to := decodedType(s); ; to = steps[0].From {
		var found *Migration
		for _, m := range candidates {
			isLatest := steps == nil && (found == nil || m.Version > found.Version)
			precedesSteps := steps != nil && m.Version == steps[0].Version-1
			if m.To == to && (isLatest || precedesSteps) {
				found = m
			}
		}
		if found == nil {
			break
		}
		steps = append([]*Migration{found}, steps...)
	}
	if steps == nil {
		return s
	}
	last := steps[len(steps)-1]
	return last.wrap(s, &migrations{steps, last.Version, s, hasTags})
}

// Migrations returns the migrations that [Migrated] attached to s, if any.
func Migrations(s run.Format) []*Migration {
	if m := migrationsOf(s); m != nil {
		return m.steps
	}
	return nil
}

// Untagged returns a serde without its migrations. Its values have no tag.
func Untagged(s run.Format) run.Format {
	if m := migrationsOf(s); m != nil {
		return m.plain
	}
	return s
}

// decodedType returns the T of a Serde[T].
func decodedType(s run.Format) reflect.Type {
	decode, _ := reflect.TypeOf(s).MethodByName("Decode")
	return decode.Type.Out(0)
}

// OmitsField reports whether a serde leaves out a field of its type because of a tag such as json:"-".
func OmitsField(s run.Format) bool { return s != nil && shape.Omitted(decodedType(s), s.Name()) != "" }

// ObjectOf describes the user-defined struct into which s decodes JSON. It returns nil if there is no such struct, or
// if s is nil.
func ObjectOf(s run.Format) *shape.Object {
	if s == nil {
		return nil
	}
	t := decodedType(s)
	if t.PkgPath() == "github.com/leatlog/leat/stream/eventsource" { // its serdes wrap values in envelopes, and check the fields themselves
		return nil
	}
	return shape.ObjectOf(t, s.Name())
}

// composite is an operator's serde that is built from several user serdes.
type composite interface{ StoredTypes() []plan.StoredType }

// KeyType describes stored keys for the plan.
func KeyType(role string, s run.Format) plan.StoredType {
	return plan.StoredType{Role: role, Key: true, Versions: []plan.TypeVersion{typeVersion(1, s)}, Serde: s}
}

// ValueTypes describes stored values for the plan. It returns several types for a composite serde.
func ValueTypes(role string, s run.Format) []plan.StoredType {
	if c, ok := s.(composite); ok {
		return c.StoredTypes()
	}
	t := plan.StoredType{Role: role, Serde: s}
	_, t.Uniform = s.(upgrader)
	current := 1
	for _, step := range Migrations(s) {
		t.Versions = append(t.Versions, typeVersion(step.Version-1, step.Old))
		current = step.Version
	}
	t.Versions = append(t.Versions, typeVersion(current, Untagged(s)))
	return []plan.StoredType{t}
}

func typeVersion(number int, s run.Format) plan.TypeVersion {
	return plan.TypeVersion{Number: number, Serde: s.Name(), Shape: shape.Of(decodedType(s), s.Name())}
}
