// Package audit writes the audit log, which records failed logins, denied requests and changes to the cluster.
//
// Every change is logged: the handlers report each request that they forward to the controller, and each deletion of
// records, groups or offsets. Failed logins and denied requests (together, refusals) are rate-limited, because any
// client can cause them at will.
package audit

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/security/printable"
)

// Limits on logging refusals. The per-client limit keeps one client from crowding out the others.
const (
	period      = time.Minute
	clientLines = 20   // per period, for one principal on one host
	allLines    = 1000 // per period; failed logins and denied requests are counted separately
	textBytes   = 1024 // maximum length of a client-supplied field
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
	l.logger.Warn().Str("audit", l.logins.kind).Str("host", host).Str("listener", listener).Str("mechanism", harmless(mechanism)).
		Str("user", harmless(user)).Str("reason", harmless(reason)).Msg("login failed")
}

// Denied records that a client lacks the permission for an operation on a resource.
func (l *Log) Denied(c Client, api, operation, resource, name string) {
	if l == nil || !l.denied.admit(source{c.Principal, c.Host}, refusal{api, operation, resource, name}) {
		return
	}
	c.describe(l.logger.Warn().Str("audit", l.denied.kind)).Str("api", api).Str("operation", operation).
		Str("resource", resource).Str("name", harmless(name)).Msg("request denied")
}

// Change is a change that a client asked for.
type Change struct {
	API    string
	Name   string // name of the changed resource
	Detail string // must not contain secrets
	// Uncertain means that the controller did not answer. It may have made the change.
	Uncertain bool
	// Routine changes are logged at debug level, so they appear in an audit file but not in the node's regular log.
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
	e := c.describe(l.logger.WithLevel(level).Str("audit", "change")).Str("api", change.API).Str("name", harmless(change.Name))
	if change.Detail != "" {
		e.Str("detail", harmless(change.Detail))
	}
	if change.Uncertain {
		e.Bool("uncertain", true).Msg("change requested, but the controller did not confirm it")
		return
	}
	e.Msg("change made")
}

// Denials returns the number of calls to [Log.Denied], including calls that the rate limit suppressed.
func (l *Log) Denials() int64 { return l.denied.total.Load() }

// Flush ends the current rate-limit period and logs how many refusals were suppressed.
func (l *Log) Flush() {
	l.logins.flush()
	l.denied.flush()
}

func (c Client) describe(e *zerolog.Event) *zerolog.Event {
	return e.Str("principal", harmless(c.Principal)).Str("host", c.Host).Str("client_id", harmless(c.ClientID))
}

// harmless truncates text and escapes characters that a terminal would interpret.
func harmless(text string) string {
	quoted := strconv.Quote(printable.Shorten(text, textBytes))
	return quoted[1 : len(quoted)-1]
}

type (
	source  struct{ principal, host string }
	refusal [4]string
)

// refusals rate-limits the log lines for one kind of refusal: failed logins or denied requests.
type refusals struct {
	kind   string
	logger zerolog.Logger
	total  atomic.Int64

	mu      sync.Mutex
	end     *time.Timer // fires when the current period ends; nil between periods
	sources map[source]*tally
	lines   int
	others  int // suppressed refusals from sources that were not logged at all
}

type tally struct {
	logged  []refusal
	omitted int
}

// admit counts a refusal and reports whether it should be logged.
func (r *refusals) admit(from source, what refusal) bool {
	r.total.Add(1)
	for i := range what {
		what[i] = printable.Shorten(what[i], textBytes)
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
			r.logger.Warn().Str("audit", r.kind).Str("principal", harmless(from.principal)).Str("host", from.host).
				Int("omitted", t.omitted).Msg("further refusals for this client were not logged")
		}
	}
	if r.others > 0 {
		r.logger.Warn().Str("audit", r.kind).Int("omitted", r.others).Msg("refusals for additional clients were not logged")
	}
	r.end = nil
	r.sources = nil
	r.lines = 0
	r.others = 0
}
