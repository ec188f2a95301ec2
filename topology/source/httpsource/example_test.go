package httpsource_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source/httpsource"
)

func ExampleJSON() {
	type Click struct{ User, Page string }
	t := topology.New()
	clicks := t.FromSource("clicks", httpsource.JSON[Click]("127.0.0.1:8090").KeyBy(func(c Click) string { return c.User }))
	clicks.GroupByKey().Count("clicks-per-user")

	_, err := t.Build() // the port opens when the app starts
	fmt.Println(err)
	// Output: <nil>
}

// Event is an event from GitHub. Add the payload's fields that you need.
type Event struct {
	Type    string
	Payload struct{ Action string }
}

func gitHub(secret string) httpsource.Handler[Event] {
	return func(r *http.Request, body []byte) ([]Event, string, error) {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write(body)
		want := "sha256=" + hex.EncodeToString(mac.Sum(nil))
		if secret == "" || !hmac.Equal([]byte(r.Header.Get("X-Hub-Signature-256")), []byte(want)) {
			return nil, "", httpsource.Reject(http.StatusUnauthorized, "the signature is wrong")
		}
		event := Event{Type: r.Header.Get("X-GitHub-Event")}
		err := json.Unmarshal(body, &event.Payload)
		return []Event{event}, want, err // the signature is the key, because X-GitHub-Delivery isn't signed
	}
}

func ExampleHandle() {
	secret := os.Getenv("GITHUB_WEBHOOK_SECRET")
	t := topology.New()
	hooks := httpsource.Handle(":8090", gitHub(secret), httpsource.HandlerAuthenticates())
	t.FromSource("github", hooks.KeyBy(func(e Event) string { return e.Type })).GroupByKey().Count("events-per-type")

	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}

// StripeEvent is an event from Stripe. Data.Object is the whole object as it was at the Unix time Created.
type StripeEvent struct {
	ID, Type string
	Created  int64
	Data     struct{ Object struct{ ID, Status string } }
}

// stripe verifies a header such as "t=1700000000,v1=5257a8...". While you replace a secret, the header has several signatures.
func stripe(secret string) httpsource.Handler[StripeEvent] {
	return func(r *http.Request, body []byte) ([]StripeEvent, string, error) {
		fields := strings.Split(r.Header.Get("Stripe-Signature"), ",")
		signedAt := strings.TrimPrefix(fields[0], "t=")
		mac := hmac.New(sha256.New, []byte(secret))
		fmt.Fprintf(mac, "%s.%s", signedAt, body)
		want := []byte("v1=" + hex.EncodeToString(mac.Sum(nil)))
		if secret == "" || !slices.ContainsFunc(fields, func(field string) bool { return hmac.Equal([]byte(field), want) }) {
			return nil, "", httpsource.Reject(http.StatusUnauthorized, "the signature is wrong")
		}
		seconds, err := strconv.ParseInt(signedAt, 10, 64)
		if err != nil || time.Since(time.Unix(seconds, 0)) > 5*time.Minute {
			return nil, "", httpsource.Reject(http.StatusUnauthorized, "the signature has expired")
		}
		var event StripeEvent
		err = json.Unmarshal(body, &event)
		return []StripeEvent{event}, event.ID, err
	}
}

func ExampleHandle_stripe() {
	secret := os.Getenv("STRIPE_WEBHOOK_SECRET")
	t := topology.New()
	events := httpsource.Handle(":8090", stripe(secret), httpsource.HandlerAuthenticates())
	byObject := events.KeyBy(func(e StripeEvent) string { return e.Data.Object.ID })
	created := topology.EventTime(func(e StripeEvent) time.Time { return time.Unix(e.Created, 0) })
	t.TableFromSource("objects", byObject, created)

	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
