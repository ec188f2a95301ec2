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

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Config configures a [Console].
type Config struct {
	// Visitor identifies who sent a request. It is required.
	Visitor func(*http.Request) Visitor
	// ExcludeTopics lists [path.Match] patterns. The console won't show or change matching topics.
	ExcludeTopics []string
	// Apps holds the credentials for apps' query ports. By default they are read from the environment by
	// [status.CredentialsFrom].
	Apps status.Credentials
	// DialApps connects to query ports without TLS. Default: TCP.
	DialApps client.Dialer
	// Schemas decodes and encodes keys and values that carry a schema ID. By default, such data is shown as raw bytes.
	Schemas plan.SchemaConverter
	// RollupApp, if set, makes that app's Rollups page the home page instead of the overview.
	RollupApp string
	// Program is set if an app serves the console with its own permissions. Visitors see that app's records even though the app may
	// only write its outputs, and its topics count as named by the operator (see package scope).
	Program *manifest.Manifest
	// Open allows unauthenticated visitors from non-loopback addresses.
	Open bool
	// Prefix is the path under which the console is mounted, such as "/admin/leat". Requests must still contain it. Default:
	// the console is at the root.
	Prefix string
	// Secret is the key for deriving CSRF tokens. Consoles behind one load balancer need the same one. Default: random.
	Secret string
	// Logger logs the changes that visitors make.
	Logger zerolog.Logger
}

// Visitor is the sender of a request.
type Visitor struct {
	// User is the authenticated principal. If it is empty, the request is served only over loopback, unless Config.Open
	// is set.
	User string
	// Cluster configures a client with the visitor's permissions. Requests from the same user and host share a client.
	Cluster client.Config
}

// Anonymous returns a [Config.Visitor] for a console without a login.
func Anonymous(cluster client.Config) func(*http.Request) Visitor {
	return func(*http.Request) Visitor { return Visitor{Cluster: cluster} }
}

// AdminCaller identifies the visitor by their login on a broker's admin port. Use it as [Config.Visitor] when the
// console is the broker's AdminHandler.
func AdminCaller(r *http.Request) Visitor {
	c := httpguard.CallerOf(r.Context())
	return Visitor{User: c.Principal, Cluster: client.Config{Bootstrap: []string{httpguard.CallerBootstrap}, Dialer: c.Dial}}
}

// Console is an [http.Handler] that serves the web console. The enclosing server must check the Host and Origin
// headers, as [Console.Serve] does. Until the first request, a Console starts no goroutines, opens no connections and
// parses no templates. It is safe for concurrent use.
type Console struct {
	cfg    Config
	mux    func() *http.ServeMux
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	ports  *status.Client
	// refresh is the interval between live page updates. linger is how long a session is kept after its last request.
	refresh, linger time.Duration
	// pageScan is how long the initial page load searches for records. A longer search runs as a live update, with a
	// progress bar.
	pageScan time.Duration
	// partTimeout is the timeout for loading one part of a page, so that a single hung broker or process doesn't block
	// the rest.
	partTimeout  time.Duration
	searchLimits searchLimits

	mu       sync.Mutex
	sessions map[sessionKey]*session
	running  sync.WaitGroup
}

// New returns a console. It returns an error for an invalid pattern, prefix or certificate.
func New(cfg Config) (*Console, error) {
	for _, pattern := range cfg.ExcludeTopics {
		if _, err := path.Match(pattern, ""); err != nil {
			return nil, fmt.Errorf("invalid pattern %q for excluded topics: use a name, with * for any characters", pattern)
		}
	}
	if err := checkPrefix(cfg.Prefix); err != nil {
		return nil, err
	}
	cfg.Secret = cmp.Or(cfg.Secret, rand.Text())
	ports, err := status.NewClientWithDialer(cmp.Or(cfg.Apps, status.CredentialsFrom(os.Getenv)), cfg.Logger, cfg.DialApps)
	if err != nil {
		return nil, err
	}
	c := &Console{cfg: cfg, ports: ports, sessions: map[sessionKey]*session{}, searchLimits: defaultSearchLimits,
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
		http.Error(w, "without a login, the console answers only on loopback: "+
			"use a tunnel, set up a login, or pass --console-open in a container (see docs/operations/console.md)", http.StatusForbidden)
		return
	}
	// Block cross-site requests other than page navigations. Another site can't read our responses, but it could start
	// searches and infer record contents from their timing.
	if strings.HasSuffix(r.Header.Get("Sec-Fetch-Site"), "-site") && r.Header.Get("Sec-Fetch-Dest") != "document" {
		http.Error(w, "other sites cannot embed the console: use a link", http.StatusForbidden)
		return
	}
	c.servePrefixed(w, r)
}

// route serves a request whose path no longer has the prefix.
func (c *Console) route(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/" && c.cfg.RollupApp != "" {
		http.Redirect(w, r, c.cfg.Prefix+c.sections()[0].Path, http.StatusFound)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	c.mux().ServeHTTP(w, r.WithContext(ctx))
}

// token returns the CSRF token that a user must send with every change.
func (c *Console) token(user string) string {
	mac := hmac.New(sha256.New, []byte(c.cfg.Secret))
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
