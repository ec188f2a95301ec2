package properties

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Registry holds the settings for connecting to a Schema Registry. It is convertible to serde.Registry, which
// documents the fields.
type Registry struct {
	URLs           []string
	TLS            *tls.Config
	User, Password string
	Headers        func() (map[string]string, error)
	Scratch        bool
}

// ErrRegistrySettings marks errors from Registry.Headers that retrying won't fix.
var ErrRegistrySettings = errors.New("invalid settings for the Schema Registry")

// RegistryFrom returns the registry configured by the environment variables SCHEMA_REGISTRY_URL and
// SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO, or nil.
func RegistryFrom(getenv func(string) string) *Registry {
	values := map[string]string{"schema.registry.url": getenv("SCHEMA_REGISTRY_URL")}
	if info := getenv("SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO"); info != "" {
		values["basic.auth.user.info"] = info
	}
	return registry(values)
}

// registry reads the Schema Registry settings used by Confluent's clients. It returns nil if no URL is set. One file
// is often shared with programs that never use the registry, so invalid settings cause an error on each registry
// request rather than when the file is loaded.
func registry(values map[string]string) *Registry {
	own := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(values)) { // prefixed names sort later, so they win
		short, prefixed := strings.CutPrefix(name, "schema.registry.")
		if prefixed || strings.HasPrefix(name, "basic.auth.") || strings.HasPrefix(name, "bearer.auth.") {
			own[short] = values[name]
		}
	}
	s := newSettings(own)
	r := &Registry{URLs: metadata.SplitList(s.get("url"))}
	if len(r.URLs) == 0 {
		return nil
	}
	if err := r.secure(s); err != nil {
		r.Headers = func() (map[string]string, error) { return nil, fmt.Errorf("%w: %w", ErrRegistrySettings, err) }
	}
	return r
}

// secure reads the settings for TLS and the login.
func (r *Registry) secure(s *settings) (err error) {
	r.TLS, err = tlsConfig(s)
	if err != nil {
		return fmt.Errorf("schema.registry.%w", err)
	}
	switch source := strings.ToUpper(s.get("basic.auth.credentials.source")); {
	case source != "" && source != "URL" && source != "USER_INFO":
		return fmt.Errorf("basic.auth.credentials.source is %q: use USER_INFO or URL", source)
	case source == "USER_INFO", source == "" && s.has("basic.auth.user.info"):
		var found bool
		r.User, r.Password, found = strings.Cut(s.secret("basic.auth.user.info"), ":")
		if !found {
			return errors.New("basic.auth.user.info has no colon: set it to USER:PASSWORD")
		}
	}
	r.Headers, err = bearer(s, r.TLS)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(s.unused)) {
		if strings.HasPrefix(name, "ssl.") {
			return fmt.Errorf("schema.registry.%s is not supported: delete it", name)
		}
	}
	return nil
}

// bearer returns a function that produces bearer token headers, or nil if token authentication isn't configured.
func bearer(s *settings, trust *tls.Config) (func() (map[string]string, error), error) {
	var tokens oauth2.TokenSource
	switch source := strings.ToUpper(s.get("bearer.auth.credentials.source")); {
	case source == "" && !s.has("bearer.auth.token"):
		return nil, nil
	case source == "", source == "STATIC_TOKEN":
		tokens = oauth2.StaticTokenSource(&oauth2.Token{AccessToken: s.get("bearer.auth.token")})
	case source == "OAUTHBEARER":
		credentials := clientcredentials.Config{TokenURL: s.get("bearer.auth.issuer.endpoint.url"), ClientID: s.get("bearer.auth.client.id"),
			ClientSecret: s.secret("bearer.auth.client.secret"), Scopes: strings.Fields(s.get("bearer.auth.scope"))}
		if credentials.TokenURL == "" || credentials.ClientID == "" || credentials.ClientSecret == "" {
			return nil, errors.New("OAUTHBEARER lacks a setting: set bearer.auth.issuer.endpoint.url, bearer.auth.client.id and bearer.auth.client.secret")
		}
		tokens = tokenSource(credentials, trust)
	default:
		return nil, fmt.Errorf("bearer.auth.credentials.source is %q: use STATIC_TOKEN or OAUTHBEARER", source)
	}
	// These two settings are for Confluent Cloud.
	cluster := s.get("bearer.auth.logical.cluster")
	pool := s.get("bearer.auth.identity.pool.id")
	return func() (map[string]string, error) {
		token, err := tokens.Token()
		if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok && slices.Contains([]int{400, 401, 403}, refused.Response.StatusCode) {
			err = fmt.Errorf("%w: %w", ErrRegistrySettings, err)
		}
		if err != nil {
			return nil, err
		}
		headers := map[string]string{"Authorization": "Bearer " + token.AccessToken, "target-sr-cluster": cluster, "Confluent-Identity-Pool-Id": pool}
		maps.DeleteFunc(headers, func(_, value string) bool { return value == "" })
		return headers, nil
	}, nil
}
