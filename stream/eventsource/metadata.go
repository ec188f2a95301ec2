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

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// Metadata describes a command's origin, such as the user and the trace context. It is stored with every event that
// the command causes, directly or through a saga's commands, reactions, timeouts and calls.
//
// Metadata is limited to 32 entries and 4 KiB in total, not counting [Correlation]. Names and values must be UTF-8. A
// retry may carry different metadata; the events keep the metadata of the attempt that took effect. Events are
// immutable, so identify users by ID rather than by name.
type Metadata map[string]string

// Correlation is the [Metadata] entry that links all events caused by one request. If a command doesn't set it, a
// value is derived from the entity name, key and command ID. The value is limited to 512 bytes.
const Correlation = "correlation"

const (
	maxMetadataEntries = 32
	maxMetadataBytes   = 4 << 10
)

// Meta sets an entry in the command's [Metadata], overriding any value set with [WithMetadata].
func Meta(name, value string) SendOption {
	return func(c *Command) { c.Metadata = c.Metadata.with(name, value) }
}

type metadataKeyOfContext struct{}

// WithMetadata returns a context that adds a [Metadata] entry to every command sent with it. It is typically used in
// authentication middleware:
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

// Metadata returns the named entry of the decision's [Metadata], or "" if it isn't set.
func (d *Decision) Metadata(name string) string { return d.metadata[name] }

// with returns a copy with one more entry.
func (m Metadata) with(name, value string) Metadata {
	result := make(Metadata, len(m)+1)
	maps.Copy(result, m)
	result[name] = value
	return result
}

// size returns the total length of all names and values.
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

// correlate sets a default correlation ID if m has none. Command IDs are only unique within a key, so the default
// also depends on the entity and the key.
func (m *message) correlate(entity, key string) {
	if m.Kind != kindRead && m.Metadata[Correlation] == "" {
		m.Metadata = m.Metadata.with(Correlation, entityinfo.DefaultCorrelation(entity, key, m.ID))
	}
}

// metadataHeaders maps request headers to metadata entries. There is deliberately no header for the user, because
// clients could forge it.
var metadataHeaders = map[string]string{"X-Correlation-Id": Correlation, "Traceparent": "traceparent", "Tracestate": "tracestate"}

// requestContext returns r's context with metadata from the request headers. Entries set by middleware take
// precedence.
func requestContext(r *http.Request) context.Context {
	m := MetadataOf(r.Context())
	for header, name := range metadataHeaders {
		if value := strings.Join(r.Header.Values(header), ","); value != "" && m[name] == "" {
			m = m.with(name, value)
		}
	}
	return contextWith(r.Context(), m)
}
