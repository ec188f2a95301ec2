package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/security/httpguard"
)

// Config configures a [Console].
type Config struct {
	// Visitor returns the sender of a request. It is required.
	Visitor func(*http.Request) Visitor
	// ExcludeTopics are patterns of [path.Match] for topics that the console neither shows nor changes.
	ExcludeTopics []string
	// Apps gives access to the query ports of apps. Default: [status.CredentialsFrom] the environment.
	Apps status.Credentials
	// DialApps connects to query ports without TLS. Default: TCP.
	DialApps client.Dialer
	// Schemas decodes and encodes keys and values that have a schema id. Default: they are shown as bytes.
	Schemas plan.SchemaConverter
	// RollupApp is an app on whose metrics rollups the console opens. Default: it opens on the overview.
	RollupApp string
	// Open lets visitors without a login in from other addresses than loopback.
	Open bool
	// Logger logs the changes that visitors make.
	Logger zerolog.Logger
}

// Visitor is the sender of a request.
type Visitor struct {
	// User is the authenticated principal. If it is "", the console answers only on loopback, unless Config.Open is set.
	User string
	// Cluster connects with the permissions of the visitor. Requests of one user from one host share a client.
	Cluster client.Config
}

// Anonymous returns a [Config.Visitor] for a console without a login.
func Anonymous(cluster client.Config) func(*http.Request) Visitor {
	return func(*http.Request) Visitor { return Visitor{Cluster: cluster} }
}

// AdminCaller is the [Config.Visitor] of a console that is the AdminHandler of a broker.
func AdminCaller(r *http.Request) Visitor {
	c := httpguard.CallerOf(r.Context())
	return Visitor{User: c.Principal, Cluster: client.Config{Bootstrap: []string{httpguard.CallerBootstrap}, Dialer: c.Dial}}
}

// Console is an [http.Handler]. Its server must check Host and Origin, as [Console.Serve] does. Before the first
// request it has no goroutine, no connection and no parsed template. It is safe for concurrent use.
type Console struct {
	cfg    Config
	secret string // from which the tokens for changes are derived
	mux    func() *http.ServeMux
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	ports  *status.Client
	// refresh is the time between two updates of a page, and linger how long a session outlives its last request.
	refresh, linger time.Duration
	// pageScan is how long a browser waits for records. A longer search runs behind the page, and shows its progress.
	pageScan time.Duration
	// partTimeout limits the wait for a part of a page, so that a broker or a process that hangs does not hide the others.
	partTimeout  time.Duration
	searchLimits searchLimits

	mu       sync.Mutex
	sessions map[sessionKey]*session
	running  sync.WaitGroup
}

// New returns a console. It returns an error for an invalid pattern or certificate.
func New(cfg Config) (*Console, error) {
	for _, pattern := range cfg.ExcludeTopics {
		if _, err := path.Match(pattern, ""); err != nil {
			return nil, fmt.Errorf("invalid pattern %q for excluded topics: use a name, with * for any characters", pattern)
		}
	}
	ports, err := status.NewClientWithDialer(cmp.Or(cfg.Apps, status.CredentialsFrom(os.Getenv)), cfg.Logger, cfg.DialApps)
	if err != nil {
		return nil, err
	}
	c := &Console{cfg: cfg, ports: ports, secret: rand.Text(), sessions: map[sessionKey]*session{}, searchLimits: defaultSearchLimits,
		partTimeout: defaultPartTimeout, pageScan: 250 * time.Millisecond, refresh: 2 * time.Second, linger: 15 * time.Minute}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.mux = sync.OnceValue(c.routes)
	return c, nil
}

// Close ends all requests and closes the connections to the cluster.
func (c *Console) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.running.Wait()
	c.ports.Close()
}

const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", securityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	local := fmt.Sprint(r.Context().Value(http.LocalAddrContextKey))
	if c.cfg.Visitor(r).User == "" && !c.cfg.Open && !(httpguard.IsLoopback(r.RemoteAddr) && httpguard.IsLoopback(local)) {
		http.Error(w, "without a login the console answers only on loopback: use a tunnel, set up a login, or in a container use --console-open (docs/operations/console.md)", http.StatusForbidden)
		return
	}
	// Another site cannot read a response, but it could start searches and learn something from their duration.
	if strings.HasSuffix(r.Header.Get("Sec-Fetch-Site"), "-site") && r.Header.Get("Sec-Fetch-Dest") != "document" {
		http.Error(w, "other sites cannot embed the console: use a link", http.StatusForbidden)
		return
	}
	if r.URL.Path == "/" && c.cfg.RollupApp != "" {
		http.Redirect(w, r, c.sections()[0].Path, http.StatusFound)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	c.mux().ServeHTTP(w, r.WithContext(ctx))
}

// token returns what a user must send with a change. Pages of other sites cannot read it.
func (c *Console) token(user string) string {
	mac := hmac.New(sha256.New, []byte(c.secret))
	mac.Write([]byte(user))
	return hex.EncodeToString(mac.Sum(nil))
}

// excludes reports whether the console must treat a topic as if it did not exist.
func (c *Console) excludes(topic string) bool {
	return slices.ContainsFunc(c.cfg.ExcludeTopics, func(pattern string) bool {
		matches, _ := path.Match(pattern, topic) // New has checked the pattern
		return matches
	})
}
