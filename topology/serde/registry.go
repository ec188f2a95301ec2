package serde

import (
	"context"
	"crypto/tls"
)

// Registry is how to connect to a Schema Registry, for the serdes of package schema. stream.LoadProperties and package program
// read it from a client.properties file. Everything that uses the same pointer shares a cache of schemas. Do not change a
// Registry after its first use.
type Registry struct {
	// URLs are the addresses of the registry, such as "https://registry.example.com". If one cannot be reached, the next is
	// tried.
	URLs []string
	// TLS is for addresses with https, and can contain a client certificate. Default: the authorities of the system.
	TLS *tls.Config
	// User and Password are for basic authentication. Default: those in the URL, or none.
	User, Password string
	// Headers returns further headers for a request, such as Authorization with a bearer token. It must be safe for concurrent
	// use. If it fails, the request is not sent. Default: none.
	Headers func() (map[string]string, error)
	// Scratch keeps the registry unchanged. A schema that a serde would register gets an id that only this process knows, so its
	// records must not reach a cluster. It is for a replay.
	Scratch bool
}

// Place is where a serde is used: for the keys or the values of a topic. The zero value is the inside of an app, which means its
// stores and internal topics.
type Place struct {
	Topic    string
	Key      bool
	Registry *Registry
}

// Schema is the part of a serde that has to do with a [Registry]. Leat calls its methods, and programs do not need to.
type Schema interface {
	// Check returns an error if the program has made a mistake in creating the serde.
	Check() error
	// Prepare finds the schemas with which the serde writes to a place, and describes them for the log. It returns an error that
	// names the field if they do not fit. Unless dryRun is set, it also registers schemas if the program has asked for that.
	Prepare(ctx context.Context, at Place, dryRun bool) (description string, err error)
}

// SchemaOf returns the result of the method Schema() Schema of a serde. It returns nil if there is no such method, which means
// that the serde needs no registry. A serde that wraps another one should pass this call on, and that of [Bind].
func SchemaOf(serde interface{ Name() string }) Schema {
	if s, ok := serde.(interface{ Schema() Schema }); ok {
		return s.Schema()
	}
	return nil
}

// Bind returns the serde that encodes for s at a place. If s has a [Schema], that is the result of its method
// Bind(Place) Serde[T]. Any other serde is the same everywhere.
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
