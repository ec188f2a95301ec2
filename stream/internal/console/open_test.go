package console

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
)

func TestOnlyAnOpenConsoleAnswersOtherMachines(t *testing.T) {
	for _, open := range []bool{false, true} {
		c, err := New(Config{Open: open, Visitor: Anonymous(client.Config{Bootstrap: []string{"127.0.0.1:1"}})})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		response := httptest.NewRecorder()
		c.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/static/none", nil)) // from 192.0.2.1
		if refused := response.Code == http.StatusForbidden; refused == open {
			t.Errorf("with Open %v, the status is %d", open, response.Code)
		}
	}
}
