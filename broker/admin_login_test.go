package broker

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

// A node that starts has the passwords from before its stop.
func TestAdminPortDistrustsOldPasswords(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("admin=secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for protocol, starting := range map[string]int{"SASL_PLAINTEXT": http.StatusServiceUnavailable, plaintext: http.StatusOK} {
		config := testConfig()
		config.Admin, config.AdminProtocol, config.SASL.InitialUsers = "127.0.0.1:0", protocol, users
		config.AdminHandler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		b, err := Start(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		for ready, private := range map[bool]int{false: starting, true: http.StatusOK} {
			b.ready.Store(ready)
			for path, want := range map[string]int{"/": private, "/metrics": http.StatusOK, "/healthz": http.StatusOK} {
				response, err := client.Get("http://admin:secret@" + b.AdminAddr() + path)
				if err != nil {
					t.Fatal(err)
				}
				if response.Body.Close(); response.StatusCode != want {
					t.Errorf("%s, ready %t, %s: got %d, want %d", protocol, ready, path, response.StatusCode, want)
				}
			}
		}
	}
}
