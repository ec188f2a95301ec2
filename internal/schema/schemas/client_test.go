package schemas

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/serde"
)

func TestAnswersOfAProxyAreTemporary(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status int
		body   string
	}{
		{200, `{"status":"maintenance"}`},
		{200, `null`},
		{409, "conflict"},
		{422, "blocked by the firewall"},
		{503, strings.Repeat(" ", maxResponse+1)},
	} {
		client := serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, c.body, c.status) })
		_, byID := decode(t, client, Prefix(7))
		_, _, byVersion := client.Version(t.Context(), "s", 1)
		_, asReference := client.Parse(t.Context(), sr.Schema{Schema: `"R"`, References: []sr.SchemaReference{{Name: "R", Subject: "s", Version: 1}}})
		for _, err := range []error{byID, byVersion, asReference} {
			if !errors.Is(err, plan.ErrTemporary) {
				t.Errorf("status %d with %.30q: the error is %v", c.status, c.body, err)
			}
		}
	}
}

func TestAFailingAddressDoesNotHideTheNext(t *testing.T) {
	t.Parallel()
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	defer failing.Close()
	fake := srfake.New()
	defer fake.Close()
	fake.SeedSchema("s", 1, 1, sr.Schema{Schema: `"long"`})
	if text, err := decode(t, newClient(serde.Registry{URLs: []string{failing.URL, fake.URL()}}), append(Prefix(1), 14)); string(text) != "7" {
		t.Errorf("got %s and %v", text, err)
	}
}

// Generated passwords often have characters that must be escaped in an address.
func TestErrorsHaveNoPartOfAPassword(t *testing.T) {
	t.Parallel()
	for _, addresses := range []string{
		"http://ada:secret/x@127.0.0.1:1", "http://127.0.0.1:1/secret@127.0.0.1:1", "ada:secret#x@127.0.0.1:1", "http://ada:secret,x@127.0.0.1:1",
		"HTTP://ada:secret@127.0.0.1:1",
	} {
		c := newClient(serde.Registry{URLs: strings.Split(addresses, ",")})
		if _, err := c.Versions(t.Context(), "s"); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error is %v", addresses, err)
		}
		if _, err := decode(t, c, Prefix(1)); !errors.Is(err, plan.ErrTemporary) {
			t.Errorf("%s: the error of a record is %v", addresses, err)
		}
	}
}

func TestUnknownIDsCannotStopAnApp(t *testing.T) {
	t.Parallel()
	var d doubts
	start := time.Now()
	for _, c := range []struct {
		after time.Duration
		id    byte
		want  bool
	}{
		{0, 1, true},
		{time.Second, 2, true},
		{maxLag - 1, 1, true},
		{maxLag, 1, false},
		{maxLag, 2, true},  // it gets its own time
		{maxLag, 3, false}, // waiting has not helped
		{maxLag + doubtPause, 1, false},
		{maxLag + doubtPause, 4, true},
	} {
		if got := d.waits(id{c.id}, start.Add(c.after)); got != c.want {
			t.Errorf("id %d after %v: got %v", c.id, c.after, got)
		}
	}
}

// A task pauses for up to a minute between its attempts. If the answer were gone by then, it would never get past an unknown id.
func TestTheAnswerOfASlowRegistryWaitsForItsCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c Client
		load := func() error {
			_, err := c.schemas.Load(&c, id{}, func(context.Context) (*Schema, error) {
				time.Sleep(2 * patience)
				return nil, ErrNoSchema
			})
			return err
		}
		for _, want := range []error{plan.ErrTemporary, ErrNoSchema, plan.ErrTemporary} {
			if err := load(); !errors.Is(err, want) {
				t.Errorf("the error is %v, want %v", err, want)
			}
			time.Sleep(75 * time.Second)
		}
	})
}
