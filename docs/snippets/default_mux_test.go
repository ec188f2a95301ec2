package snippets

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func withoutDebugVars() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", http.DefaultServeMux)
	mux.Handle("/debug/vars", http.NotFoundHandler())
	return mux
}

func TestDebugVarsCanBeHidden(t *testing.T) {
	statusOf := func(h http.Handler, path string) int {
		response := httptest.NewRecorder()
		h.ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
		return response.Code
	}
	if statusOf(http.DefaultServeMux, "/debug/vars") != http.StatusOK {
		t.Error("the default mux no longer has /debug/vars: remove the warnings from the documentation")
	}
	for _, path := range []string{"/debug/vars", "/debug/%76ars", "//debug/vars", "/debug/vars?x"} {
		if statusOf(withoutDebugVars(), path) == http.StatusOK {
			t.Errorf("%s is still served", path)
		}
	}
}
