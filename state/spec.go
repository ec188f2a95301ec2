package state

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Kind is the layout of a store's keys.
type Kind uint8

// The kinds of store.
const (
	// KeyValue stores map a key to its latest value.
	KeyValue Kind = iota
	// Window stores are keyed by window start and record key. Windows expire after the retention period.
	Window
	// Session stores are keyed by session end, session start and record key. Sessions expire after the retention period.
	Session
	// Versioned stores map a key and a time to the value that the key had from then on. The operator removes versions older
	// than the retention.
	Versioned
	// Events stores map an entity key and a version to an event. Rows never change or expire. The changelog is the
	// entity's public events topic, in which the record key is the entity key, and the value is a JSON object with a
	// "version" field.
	Events
)

// String returns the name of the kind.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("Kind(%d)", uint8(k))
}

var kindNames = [...]string{KeyValue: "key-value", Window: "window", Session: "session", Versioned: "versioned", Events: "events"}

// Expires reports whether stores of this kind remove old keys. Such keys begin with a time.
func (k Kind) Expires() bool { return k == Window || k == Session }

// MaxNameLength is the maximum length of a store name. The name becomes part of the changelog topic's name, which
// Kafka limits to 249 bytes.
const MaxNameLength = 160

// ErrSpec is returned for an invalid [Spec].
var ErrSpec = errors.New("state: store specification is not valid")

// Spec describes a store of a topology. Each task has one instance of it.
type Spec struct {
	// Name is unique in the topology. The changelog topic is <app>-<Name>-changelog, unless Topic or Rebuild is set.
	Name string
	// Rebuild is set by the app if a deploy has recomputed the store. The changelog topic is then
	// <app>-rebuild-<Rebuild>-<Name>-changelog.
	Rebuild string
	// Topic names the changelog of a permanent store, and is empty for other stores. A permanent store holds data that
	// can't be recomputed, so it survives an app reset.
	Topic string
	// Kind determines the key layout, and whether old keys expire.
	Kind Kind
	// WindowSize is the length of a window. Only window stores have it.
	WindowSize time.Duration
	// Retention is how long the store keeps windows (measured from their start), sessions (measured from their end) or
	// old versions. It must be zero for key-value stores.
	Retention time.Duration
	// InMemory stores are restored from their changelog at every start.
	InMemory bool
	// NoChangelog stores are lost if their directory is lost.
	NoChangelog bool
	// KeyFormat and ValueFormat are the names of the serdes.
	KeyFormat, ValueFormat string
}

// Validate returns all mistakes in the specification, one on each line. The error wraps [ErrSpec].
func (s Spec) Validate() error {
	var problems []error
	complain := func(format string, arguments ...any) {
		problems = append(problems, fmt.Errorf("%w: store %q: %s", ErrSpec, s.Name, fmt.Sprintf(format, arguments...)))
	}
	switch {
	case s.Name == "":
		complain("it has no name: name the operator that owns the store")
	case s.Name == "." || s.Name == "..":
		complain("this name is not allowed: it would name a directory of the file system")
	case len(s.Name) > MaxNameLength:
		complain("the name has %d bytes: shorten it to %d", len(s.Name), MaxNameLength)
	}
	if rest := strings.TrimLeft(s.Name, nameBytes); rest != "" {
		complain("byte %d of the name is %q: use letters, digits, '.', '_' and '-', as in topic names", len(s.Name)-len(rest), rest[0])
	}
	if s.Topic != "" && s.NoChangelog {
		complain("it has both a Topic for its changelog and NoChangelog: remove one of them")
	}
	switch s.Kind {
	case KeyValue, Events:
		if s.WindowSize != 0 || s.Retention != 0 {
			complain("it is a %v store with window size %v and retention %v: leave both out or make it a window store",
				s.Kind, s.WindowSize, s.Retention)
		}
	case Window:
		if s.WindowSize < time.Millisecond {
			complain("the window size is %v: it must be at least 1ms", s.WindowSize)
		}
		if s.Retention < s.WindowSize {
			complain("the retention is %v: it must be at least the window size, %v", s.Retention, s.WindowSize)
		}
	case Session:
		if s.WindowSize != 0 {
			complain("it is a session store with window size %v: sessions have none, leave it out", s.WindowSize)
		}
		if s.Retention < time.Millisecond {
			complain("the retention is %v: it must be at least 1ms", s.Retention)
		}
	case Versioned:
		if s.WindowSize != 0 {
			complain("it is a versioned store with window size %v: versions have none, leave it out", s.WindowSize)
		}
		if s.Retention < time.Millisecond {
			complain("the history reaches back %v: it must be at least 1ms", s.Retention)
		}
	default:
		complain("the kind is %v: use KeyValue, Window, Session, Versioned or Events", s.Kind)
	}
	return errors.Join(problems...)
}

const nameBytes = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
