package shape_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/shape"
)

func TestOmitted(t *testing.T) {
	type login struct {
		Hash string `json:"-"`
		Salt string `avro:"-"`
	}
	type user struct {
		Since   time.Time
		Friends []*user
		Logins  map[string]*login
	}
	for serde, want := range map[string]string{
		"json(user)": "Logins.Hash", "pointer(json(user))": "Logins.Hash", "jsonschema(user)": "Logins.Hash", "my-serde": "Logins.Hash",
		"avro(user)": "Logins.Salt", "gob(user)": "",
	} {
		if got := shape.Omitted(reflect.TypeFor[user](), serde); got != want {
			t.Errorf("%s omits %q, want %q", serde, got, want)
		}
	}
}
