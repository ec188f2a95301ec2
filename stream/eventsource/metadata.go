package eventsource

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// Metadata describes where a command comes from, such as its user and its trace context. Every event that the command causes keeps it, also
// those that come later and in other entities, through the commands, reactions, timeouts and calls of sagas.
//
// It has up to 32 entries with 4 KiB in all, besides the [Correlation]. Names and values are UTF-8. A retry may have other metadata than its
// original, and the events keep that of the attempt which was decided. Events are never changed, so identify a user by an id and not by a name.
type Metadata map[string]string

// Correlation is the name of the entry of [Metadata] that connects all events which result from one request. A command without it gets a value that
// is computed from its entity, key and id. The value has up to 512 bytes.
const Correlation = "correlation"

const (
	maxMetadataEntries = 32
	maxMetadataBytes   = 4 << 10
)

// Meta sets an entry of the [Metadata] of a command. It replaces one with the same name from [WithMetadata].
func Meta(name, value string) SendOption {
	return func(c *Command) { c.Metadata = c.Metadata.with(name, value) }
}

type metadataKeyOfContext struct{}

// WithMetadata returns a context with an entry of [Metadata] for all commands that are sent with it. Use it in the middleware that
// authenticates a request:
//
//	next.ServeHTTP(w, r.WithContext(eventsource.WithMetadata(r.Context(), "user", user)))
func WithMetadata(ctx context.Context, name, value string) context.Context {
	return contextWith(ctx, MetadataOf(ctx).with(name, value))
}

// MetadataOf returns a copy of the [Metadata] in a context, or nil.
func MetadataOf(ctx context.Context) Metadata {
	m, _ := ctx.Value(metadataKeyOfContext{}).(Metadata)
	return maps.Clone(m)
}

func contextWith(ctx context.Context, m Metadata) context.Context {
	return context.WithValue(ctx, metadataKeyOfContext{}, m)
}

// Metadata returns an entry of the [Metadata] that the events of the decision get, or "".
func (d *Decision) Metadata(name string) string { return d.metadata[name] }

// with returns a copy with one more entry.
func (m Metadata) with(name, value string) Metadata {
	result := make(Metadata, len(m)+1)
	maps.Copy(result, m)
	result[name] = value
	return result
}

// size returns the bytes of all names and values.
func (m Metadata) size() (n int) {
	for name, value := range m {
		n += len(name) + len(value)
	}
	return n
}

// check returns an error if metadata exceeds its limits. The correlation does not count, so that adding it cannot make a message invalid.
func (m Metadata) check() error {
	entries, size := len(m), m.size()
	if value, ok := m[Correlation]; ok {
		if err := checkName("correlation", cmp.Or(value, "none")); err != nil {
			return err
		}
		entries, size = entries-1, size-len(Correlation)-len(value)
	}
	if entries > maxMetadataEntries || size > maxMetadataBytes {
		return fmt.Errorf("the metadata has %d entries with %d bytes: use at most %d with %d bytes", entries, size, maxMetadataEntries, maxMetadataBytes)
	}
	var invalid []string
	for name, value := range m {
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			invalid = append(invalid, name)
		}
	}
	if len(invalid) > 0 {
		return fmt.Errorf("the entry %q of the metadata is not UTF-8: encode it as text", slices.Min(invalid))
	}
	return nil
}

// correlate gives a message its default correlation. Ids belong to their key, so the id alone would connect unrelated commands.
func (m *message) correlate(entity, key string) {
	if m.Kind != kindRead && m.Metadata[Correlation] == "" {
		m.Metadata = m.Metadata.with(Correlation, entityinfo.DefaultCorrelation(entity, key, m.ID))
	}
}

// metadataHeaders are the headers of a request that become metadata. The user is not among them, because any client could claim to be another.
var metadataHeaders = map[string]string{"X-Correlation-Id": Correlation, "Traceparent": "traceparent", "Tracestate": "tracestate"}

// requestContext returns the context of a request, with the metadata from its headers. Entries that a middleware has set stay.
func requestContext(r *http.Request) context.Context {
	m := MetadataOf(r.Context())
	for header, name := range metadataHeaders {
		if value := strings.Join(r.Header.Values(header), ","); value != "" && m[name] == "" {
			m = m.with(name, value)
		}
	}
	return contextWith(r.Context(), m)
}
