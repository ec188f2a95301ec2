package rules

import (
	"cmp"
	"net/http"
	"reflect"
	"strings"

	"github.com/prometheus/common/config"
	"go.yaml.in/yaml/v3"

	"github.com/leatlog/leat/stream/metrics"
)

// remote is a server that receives the results through Prometheus remote write.
type remote struct {
	name, url string
	options   []metrics.RemoteWriteOption
}

// passName returns the name of the sink for the samples that pass through.
func (to remote) passName() string { return to.name + "-pass" }

func (f *File) readRemote(r *reader, n node) {
	to := remote{name: "remote-write"}
	client := config.DefaultHTTPClientConfig
	logins := 0
	option := func(at node, o metrics.RemoteWriteOption) {
		to.options = append(to.options, o)
		if err := validateRemote("http://localhost", o); err != nil {
			r.complain(at, "%v", err)
		}
	}
	header := func(at node, name, value string) {
		option(at, metrics.Header(name, value))
		if http.CanonicalHeaderKey(name) == "Authorization" {
			logins++
		}
	}
	login := func(target any) func(node) {
		return func(n node) { logins++; r.into(n, reflect.ValueOf(target).Elem()) }
	}
	known := fields{
		"name":  func(n node) { to.name = r.name(n) },
		"url":   func(n node) { to.url = r.expanded(n) },
		"token": func(n node) { header(n, "Authorization", "Bearer "+r.expanded(n)) },
		"headers": func(n node) {
			for name, value := range r.pairs(n) {
				header(name, name.Value, r.expanded(value))
			}
		},
		"tenant_label": func(n node) { option(n, metrics.TenantLabel(r.text(n))) },
		"multi_tenant": func(n node) {
			if r.flag(n) {
				option(n, metrics.MultiTenant())
			}
		},
		"basic_auth":    login(&client.BasicAuth),
		"authorization": login(&client.Authorization),
		"oauth2":        login(&client.OAuth2),
		"tls_config":    func(n node) { r.into(n, reflect.ValueOf(&client.TLSConfig).Elem()) },
	}
	r.addFields(known, reflect.ValueOf(&client.ProxyConfig).Elem())
	s := r.section(n, known)
	err := validateRemote(to.url)
	switch {
	case s.faulty:
	case err != nil:
		r.complain(cmp.Or(s.values["url"], n), "%v", err)
	case logins > 1:
		r.complain(n, "the server has several authentication methods: keep only one of token, basic_auth, authorization, oauth2 and the Authorization header")
	case r.sinkNames[to.name], r.sinkNames[to.passName()]:
		r.complain(n, "an earlier server is also called %q: give each server a unique name, which identifies its queue of unsent results", to.name)
	default:
		if err := to.connect(client); err != nil {
			r.complain(n, "%v", err)
		}
	}
	f.remotes = append(f.remotes, to)
	r.sinkNames[to.name] = true
	r.sinkNames[to.passName()] = true
}

// connect creates the server's HTTP client. The client reloads password and certificate files when they change.
func (to *remote) connect(c config.HTTPClientConfig) error {
	if err := c.Validate(); err != nil {
		return err
	}
	if c.ProxyURL.URL == nil && c.NoProxy == "" {
		c.ProxyFromEnvironment = true
	}
	client, err := config.NewClientFromConfig(c, to.name)
	to.options = append(to.options, metrics.HTTPClient(client))
	return err
}

func validateRemote(url string, options ...metrics.RemoteWriteOption) error {
	return metrics.RemoteWrite(url, options...).(interface{ Validate() error }).Validate()
}

// into decodes n into one of Prometheus's configuration types. Unlike the standard YAML decoder, it expands
// environment variables, reports every unknown key, and keeps values, which may be secret, out of its error messages.
func (r *reader) into(n node, v reflect.Value) {
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[config.URL]() {
		known := fields{}
		r.addFields(known, v)
		r.section(n, known)
	} else if r.withVariables(n).Decode(v.Addr().Interface()) != nil && !r.failed[n] {
		r.complain(n, "invalid value for this key: use the same format as in a Prometheus configuration")
	}
}

// addFields adds a struct's YAML keys to known. It skips keys ending in _ref, which require a secret manager.
func (r *reader) addFields(known fields, v reflect.Value) {
	for field, value := range v.Fields() {
		switch key, options, _ := strings.Cut(field.Tag.Get("yaml"), ","); {
		case options == "inline":
			r.addFields(known, value)
		case key != "" && !strings.HasSuffix(key, "_ref"):
			known[key] = func(n node) { r.into(n, value) }
		}
	}
}

// withVariables returns a copy of n with environment variables expanded.
func (r *reader) withVariables(n node) node {
	out := *n
	out.Content = nil
	if n.Kind == yaml.ScalarNode {
		out.Value = r.expanded(n)
	}
	for _, inner := range n.Content {
		if inner.Kind == yaml.AliasNode && inner.Alias.Kind != yaml.ScalarNode { // the alias could be recursive
			r.complain(inner, "only a single value can be an alias here: write it out")
			continue
		}
		out.Content = append(out.Content, r.withVariables(resolved(inner)))
	}
	return &out
}
