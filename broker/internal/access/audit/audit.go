// Package audit writes the audit log: failed logins, denied requests, and changes of the cluster.
//
// Every change is logged. The handlers do that for all requests that they forward to the controller,
// and for deletions of records, groups and offsets. Any client can cause refusals at any rate, so their
// lines are limited.
package audit

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

// Limits of the lines about refusals. One client cannot use up the lines of the others.
const (
	period      = time.Minute
	clientLines = 20   // in a period, for a principal on a host
	allLines    = 1000 // in a period, for failed logins and for denied requests each
	textBytes   = 1024 // of a field that a client chose
)

// Client is the sender of a request.
type Client struct {
	Principal string
	Host      string // IP address, without the port
	ClientID  string
}

// Log is an audit log. It is safe for concurrent use. A nil Log discards all events.
type Log struct {
	logger         zerolog.Logger
	logins, denied refusals
}

// New returns an audit log that writes to logger. Each line has the field "audit".
func New(logger zerolog.Logger) *Log {
	return &Log{logger: logger, logins: refusals{kind: "login", logger: logger}, denied: refusals{kind: "denied", logger: logger}}
}

// LoginFailed records that a client at an IP address could not log in. user is the name that it
// claimed, if any. reason must not contain secrets.
func (l *Log) LoginFailed(host, listener, mechanism, user, reason string) {
	if l == nil || !l.logins.admit(source{host: host}, refusal{listener, mechanism, user, reason}) {
		return
	}
	l.logger.Warn().Str("audit", l.logins.kind).Str("host", host).Str("listener", listener).Str("mechanism", printable(mechanism)).
		Str("user", printable(user)).Str("reason", printable(reason)).Msg("login failed")
}

// Denied records that a client lacks the permission for an operation on a resource.
func (l *Log) Denied(c Client, api, operation, resource, name string) {
	if l == nil || !l.denied.admit(source{c.Principal, c.Host}, refusal{api, operation, resource, name}) {
		return
	}
	c.describe(l.logger.Warn().Str("audit", l.denied.kind)).Str("api", api).Str("operation", operation).
		Str("resource", resource).Str("name", printable(name)).Msg("request denied")
}

// Change is a change that a client asked for.
type Change struct {
	API    string
	Name   string // of what was changed
	Detail string // must not contain secrets
	// Uncertain means that the controller did not answer. It may have made the change.
	Uncertain bool
	// Routine changes have the level debug, so they appear in an audit file, but not in the node's usual log.
	Routine bool
}

// Changed records a change.
func (l *Log) Changed(c Client, change Change) {
	if l == nil {
		return
	}
	level := zerolog.InfoLevel
	if change.Routine {
		level = zerolog.DebugLevel
	}
	e := c.describe(l.logger.WithLevel(level).Str("audit", "change")).Str("api", change.API).Str("name", printable(change.Name))
	if change.Detail != "" {
		e.Str("detail", printable(change.Detail))
	}
	if change.Uncertain {
		e.Bool("uncertain", true).Msg("change requested, but the controller did not confirm it")
		return
	}
	e.Msg("change made")
}

// Denials returns the number of calls of [Log.Denied], including those that wrote no line.
func (l *Log) Denials() int64 { return l.denied.total.Load() }

// Flush ends the current period, and writes how many refusals were omitted in it.
func (l *Log) Flush() {
	l.logins.flush()
	l.denied.flush()
}

func (c Client) describe(e *zerolog.Event) *zerolog.Event {
	return e.Str("principal", printable(c.Principal)).Str("host", c.Host).Str("client_id", printable(c.ClientID))
}

// printable shortens a text and escapes what a terminal would interpret.
func printable(text string) string {
	quoted := strconv.Quote(shorten(text))
	return quoted[1 : len(quoted)-1]
}

// shorten truncates a long text. It copies the prefix, so that the original can be freed.
func shorten(text string) string {
	if len(text) > textBytes {
		return text[:textBytes] + "..."
	}
	return text
}

type (
	source  struct{ principal, host string }
	refusal [4]string
)

// refusals limits the lines of one kind.
type refusals struct {
	kind   string
	logger zerolog.Logger
	total  atomic.Int64

	mu      sync.Mutex
	end     *time.Timer // of the period, nil if none has begun
	sources map[source]*tally
	lines   int
	others  int // omitted refusals of sources without any line
}

type tally struct {
	logged  []refusal
	omitted int
}

// admit counts a refusal and reports whether it gets a line.
func (r *refusals) admit(from source, what refusal) bool {
	r.total.Add(1)
	for i := range what {
		what[i] = shorten(what[i])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.end == nil {
		r.end = time.AfterFunc(period, r.flush)
		r.sources = map[source]*tally{}
	}
	t := r.sources[from]
	switch {
	case t == nil && r.lines == allLines:
		r.others++
		return false
	case t == nil:
		t = &tally{}
		r.sources[from] = t
	case r.lines == allLines || len(t.logged) == clientLines || slices.Contains(t.logged, what):
		t.omitted++
		return false
	}
	t.logged = append(t.logged, what)
	r.lines++
	return true
}

func (r *refusals) flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.end == nil {
		return
	}
	r.end.Stop()
	for from, t := range r.sources {
		if t.omitted > 0 {
			r.logger.Warn().Str("audit", r.kind).Str("principal", printable(from.principal)).Str("host", from.host).
				Int("omitted", t.omitted).Msg("more refusals of this client were not logged")
		}
	}
	if r.others > 0 {
		r.logger.Warn().Str("audit", r.kind).Int("omitted", r.others).Msg("refusals of more clients were not logged")
	}
	r.end = nil
	r.sources = nil
	r.lines = 0
	r.others = 0
}
