package properties

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRegistrySettings(t *testing.T) {
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if _, secret, _ := r.BasicAuth(); secret != "right" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, `{"access_token":"issued","expires_in":3600}`)
	}))
	defer issuer.Close()
	const address = "schema.registry.url=https://a, https://b\n"
	oauth := address + "bearer.auth.credentials.source=OAUTHBEARER\nbearer.auth.client.id=me\nbearer.auth.issuer.endpoint.url=" + issuer.URL + "\n"
	environment := map[string]string{"SCHEMA_REGISTRY_URL": "http://env", "SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO": "env:x"}
	for text, want := range map[string]string{
		"basic.auth.user.info=not:for-the-environment": "[http://env] env x map[]",
		address: "[https://a https://b]   map[]",
		address + "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=ada:a:b": "[https://a https://b] ada a:b map[]",
		address + "basic.auth.user.info=a:1\nschema.registry.basic.auth.user.info=b:2":    "[https://a https://b] b 2 map[]",
		address + "bearer.auth.token=t\nbearer.auth.logical.cluster=c":                    "map[Authorization:Bearer t target-sr-cluster:c]",
		oauth + "bearer.auth.client.secret=right":                                         "map[Authorization:Bearer issued]",
		oauth + "bearer.auth.client.secret=wrong":                                         "invalid settings",
		address + "basic.auth.credentials.source=SASL_INHERIT":                            "use USER_INFO or URL",
		address + "schema.registry.ssl.truststore.location=/missing":                      "schema.registry.ssl.truststore.location: open /missing",
		address + "schema.registry.ssl.provider=x":                                        "schema.registry.ssl.provider is not supported",
	} {
		file := filepath.Join(t.TempDir(), "client.properties")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Resolve("", file, "", func(name string) string { return environment[name] })
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		var headers map[string]string
		if c.Registry.Headers != nil {
			headers, err = c.Registry.Headers()
		}
		got := fmt.Sprintln(c.Registry.URLs, c.Registry.User, c.Registry.Password, headers, err)
		if !strings.Contains(got, want) || (err != nil && !errors.Is(err, ErrRegistrySettings)) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	if r := RegistryFrom(func(string) string { return "" }); r != nil {
		t.Errorf("without settings there is the registry %+v", r)
	}
}
