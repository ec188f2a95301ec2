package serde

import (
	"context"
	"crypto/tls"
)

// Registry holds the connection settings for a Schema Registry, which the serdes in package schema use.
// stream.LoadProperties and package program read them from a client.properties file. All users of the same *Registry
// share one schema cache. Do not modify a Registry after its first use.
type Registry struct {
	// URLs are the addresses of the registry, such as "https://registry.example.com". If one cannot be reached, the next is
	// tried.
	URLs []string
	// TLS configures https connections, and can include a client certificate. By default, the system's root CAs are used.
	TLS *tls.Config
	// User and Password are the credentials for basic authentication. They default to the credentials in the URL, if any.
	User, Password string
	// Headers, if not nil, returns extra headers for each request, such as Authorization with a bearer token. It must be
	// safe for concurrent use. If it fails, the request is not sent.
	Headers func() (map[string]string, error)
	// Scratch prevents writes to the registry, and is meant for replays. A schema that would have been registered gets an
	// ID that only this process knows, so records that use it must not be written to a real cluster.
	Scratch bool
}

// Place describes where a serde is used: for a topic's keys or for its values. The zero value stands for an app's
// stores and internal topics.
type Place struct {
	Topic    string
	Key      bool
	Registry *Registry
}

// Schema is the part of a serde that interacts with a [Registry]. Leat calls its methods; your program doesn't need
// to.
type Schema interface {
	// Check returns an error if the serde is misconfigured.
	Check() error
	// Prepare looks up the schemas that the serde will write with, and returns a description for the log. If they don't
	// match the Go type, it returns an error that names the field. It also registers schemas if the program asked for
	// that, unless dryRun is set.
	Prepare(ctx context.Context, at Place, dryRun bool) (description string, err error)
}

// SchemaOf calls a serde's "Schema() Schema" method. If there is no such method, the serde needs no registry, and
// SchemaOf returns nil. A serde that wraps another should forward both this call and [Bind].
func SchemaOf(serde interface{ Name() string }) Schema {
	if s, ok := serde.(interface{ Schema() Schema }); ok {
		return s.Schema()
	}
	return nil
}

// Bind returns the serde to use for s at the given place. If s has a [Schema], Bind calls its "Bind(Place) Serde[T]"
// method. Any other serde is returned unchanged.
//
//go:noinline
func Bind[T any](s Serde[T], at Place) Serde[T] {
	if b, ok := s.(interface{ Bind(Place) Serde[T] }); ok && SchemaOf(s) != nil {
		return b.Bind(at)
	}
	return s
}

func (s pointerSerde[T]) Schema() Schema  { return SchemaOf(s.inner) }
func (s namedSerde[T]) Schema() Schema    { return SchemaOf(s.Serde) }
func (s windowedSerde[K]) Schema() Schema { return SchemaOf(s.inner) }
func (s sessionSerde[K]) Schema() Schema  { return SchemaOf(s.inner) }

func (s pointerSerde[T]) Bind(at Place) Serde[*T] { return pointerSerde[T]{Bind(s.inner, at)} }
func (s namedSerde[T]) Bind(at Place) Serde[T]    { return namedSerde[T]{Bind(s.Serde, at), s.name} }

func (s windowedSerde[K]) Bind(at Place) Serde[WindowedKey[K]] {
	return windowedSerde[K]{Bind(s.inner, at), s.size}
}

func (s sessionSerde[K]) Bind(at Place) Serde[WindowedKey[K]] {
	return sessionSerde[K]{Bind(s.inner, at)}
}
