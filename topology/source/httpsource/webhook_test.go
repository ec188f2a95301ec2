package httpsource_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/httpsource"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// forwarding is a source in a process that doesn't read it.
type forwarding[V any] struct{ *httpsource.Source[string, V] }

func (forwarding[V]) Read(ctx context.Context, _ []byte, _ source.Output[string, V]) error {
	<-ctx.Done()
	return nil
}

// endpoint is the address to which a test sends requests, and the run that stores them.
type endpoint[V any] struct {
	*sourcetest.Run[string, V]
	t   *testing.T
	url string
}

// onBothPaths runs a test against the process that stores the records, and against a process that forwards to it. A nil
// handler stands for httpsource.JSON.
func onBothPaths[V any](t *testing.T, handler httpsource.Handler[V], opts []httpsource.Option, test func(*testing.T, endpoint[V])) {
	newSource := func(address string) *httpsource.Source[string, V] {
		if handler == nil {
			return httpsource.JSON[V](address, opts...)
		}
		return httpsource.Handle(address, handler, opts...)
	}
	for _, path := range []string{"direct", "forwarded"} {
		t.Run(path, func(t *testing.T) {
			address := brokertest.FreeAddress(t)
			run := sourcetest.Start(t, newSource(address), nil, refuseLarge[V])
			position := run.Await(func(s sourcetest.State[string, V]) bool { return s.CaughtUp }).Position
			if path == "forwarded" {
				address = brokertest.FreeAddress(t)
				sourcetest.Start(t, forwarding[V]{newSource(address)}, position)
			}
			test(t, endpoint[V]{run, t, "http://" + address})
		})
	}
}

// send checks that the response's status and body begin with want, and returns the response's headers.
func (e endpoint[V]) send(ctx context.Context, method, want, body string, headers ...string) http.Header {
	e.t.Helper()
	r, err := http.NewRequestWithContext(ctx, method, e.url, strings.NewReader(body))
	if err != nil {
		e.t.Fatal(err)
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Add(name, value)
	}
	r.Host = r.Header.Get("Host")
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		e.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if got := fmt.Sprintf("%d %s", response.StatusCode, text); err != nil || !strings.HasPrefix(got, want) {
		e.t.Errorf("%.40q with %q: got %q and error %v, want %q", body, headers, got, err, want)
	}
	return response.Header
}

func (e endpoint[V]) post(want, body string, headers ...string) http.Header {
	e.t.Helper()
	return e.send(e.t.Context(), http.MethodPost, want, body, headers...)
}

func (e endpoint[V]) expectStored(want string) {
	e.t.Helper()
	var got []V
	for _, r := range e.State().Records {
		got = append(got, r.Value)
	}
	if fmt.Sprint(got) != want {
		e.t.Errorf("stored %v, want %s", got, want)
	}
}

const (
	storedOne = `200 {"records":1,"duplicate":false}`
	duplicate = `200 {"records":1,"duplicate":true}`
)

var webhook = []httpsource.Option{httpsource.HandlerAuthenticates()}

func sign(secret, text string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return fmt.Sprintf("%x", mac.Sum(nil))
}

func compress(t *testing.T, text string) string {
	var buffer bytes.Buffer
	w := gzip.NewWriter(&buffer)
	_, err := io.WriteString(w, text)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return buffer.String()
}

func TestGitHub(t *testing.T) {
	const secret = "It's a Secret to Everybody"
	onBothPaths(t, gitHub(secret), webhook, func(_ *testing.T, e endpoint[Event]) {
		// This is the test vector from GitHub's documentation. Its signature is right, but its body isn't JSON.
		const signed = "X-Hub-Signature-256: sha256="
		const vector = signed + "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"
		e.post("400 invalid character", "Hello, World!", vector)
		e.post("401 ", "Hello, World?", vector)

		const body = "{ \"action\":\t\"opened\", \"title\": \"\\u00e9é\" }\r\n"
		const issues, first = "X-GitHub-Event: issues", "X-GitHub-Delivery: 1"
		signature := signed + sign(secret, body)
		e.post("401 ", body, issues, first)
		e.post("401 ", body, issues, first, signed+sign("guess", body))
		e.post(storedOne, body, issues, first, signature, "Host: hooks.example")
		e.post(duplicate, body, issues, first, signature)
		e.post("401 ", body, issues, first) // a forged request doesn't learn that the key is known
		const pullRequest = "X-GitHub-Event: pull_request"
		e.post(duplicate, body, pullRequest, "X-GitHub-Delivery: 2", signature) // a replay with forged headers
		const other = `{"action":"closed"}`
		e.post(storedOne, other, pullRequest, "X-GitHub-Delivery: 2", signed+sign(secret, other))

		// Claiming to be another process doesn't help, even with the reader's secrets.
		var reader struct{ Reader, Proof string }
		if err := json.Unmarshal(e.State().Position, &reader); err != nil {
			e.t.Fatal(err)
		}
		e.post("503 ", body, "Leat-Reader: guess")
		e.url = "http://" + addressOf(e)
		e.post("401 the signature", body, "Leat-Reader: "+reader.Reader, "Leat-Proof: "+reader.Proof, "Authorization: Bearer "+sign(reader.Proof, ""))
		e.expectStored("[{issues {opened}} {pull_request {closed}}]")
	})
}

// addressOf returns the address of the process that stores the records.
func addressOf[V any](e endpoint[V]) string {
	var position struct{ Address string }
	if err := json.Unmarshal(e.State().Position, &position); err != nil {
		e.t.Fatal(err)
	}
	return position.Address
}

func TestStripe(t *testing.T) {
	signature := func(age time.Duration, body string, secrets ...string) string {
		at := strconv.FormatInt(time.Now().Add(-age).Unix(), 10)
		header := "Stripe-Signature: t=" + at
		for _, secret := range secrets {
			header += ",v1=" + sign(secret, at+"."+body)
		}
		return header
	}
	onBothPaths(t, stripe("whsec_new"), webhook, func(_ *testing.T, e endpoint[StripeEvent]) {
		const body = "{\n  \"id\": \"evt_1\",\n  \"pending_webhooks\": 2,\n  \"type\": \"invoice.paid\"\n}"
		e.post("401 ", body)
		e.post("401 the signature is wrong", body, signature(0, body, "whsec_old"))
		e.post("401 the signature has expired", body, signature(time.Hour, body, "whsec_new"))
		e.post(storedOne, body, signature(0, body, "whsec_old", "whsec_new"))
		retry := strings.Replace(body, "2", "1", 1)
		e.post(duplicate, retry, signature(0, retry, "whsec_new"))
		e.expectStored("[{evt_1 invoice.paid 0 {{ }}}]")
	})
}

func TestHandlerSeesTheClientsRequest(t *testing.T) {
	describe := func(r *http.Request, body []byte) ([]string, string, error) {
		raw, err := io.ReadAll(r.Body)
		return []string{fmt.Sprintf("%s %s %s %q %q %s %x", r.RemoteAddr, r.Host, r.URL, r.Header["Authorization"], r.Header["Tag"], body, raw)}, "", err
	}
	for authorization, opts := range map[string][]httpsource.Option{`["Bearer secret"]`: nil, "[]": {httpsource.Token("secret")}} {
		onBothPaths(t, describe, opts, func(t *testing.T, e endpoint[string]) {
			var client string
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
				GotConn: func(c httptrace.GotConnInfo) { client = c.Conn.LocalAddr().String() },
			})
			e.url += "/a%2Fb?c=d"
			body := compress(t, "text")
			e.send(ctx, http.MethodPost, storedOne, body, "Host: localhost", "Authorization: Bearer secret", "Content-Encoding: gzip",
				"Tag: 1", "Tag: \xff", "Leat-H-Tag: forged", "Leat-Client: forged", "Leat-Host: forged")
			e.expectStored(fmt.Sprintf(`[%s localhost /a%%2Fb?c=d %s ["1" "\xff"] text %x]`, client, authorization, body))
		})
	}
}

// refuseLarge stands in for an app's check of records.
func refuseLarge[V any](h *source.Host) {
	h.Check = func(record any, _ time.Time) error {
		if len(fmt.Sprint(record.(source.Record[string, V]).Value)) >= 1<<20 {
			return errors.New("too large")
		}
		return nil
	}
}

func TestHandlerOutcomes(t *testing.T) {
	handler := func(_ *http.Request, body []byte) ([]string, string, error) {
		if status, err := strconv.Atoi(string(body)); err == nil {
			return []string{"rejected"}, "key", fmt.Errorf("private: %w", httpsource.Reject(status, "no"))
		}
		switch string(body) {
		case "panic":
			panic("private")
		case "outage":
			return nil, "", fmt.Errorf("private: %w", plan.ErrTemporary)
		case "large":
			return []string{"small", strings.Repeat("x", 1<<20)}, "key", nil
		}
		return strings.Fields(string(body)), "", nil
	}
	onBothPaths(t, handler, nil, func(_ *testing.T, e endpoint[string]) {
		e.post("403 no", "403")
		e.post("500 httpsource.Reject was given status 200", "200")
		e.post("500 the app has failed", "panic")
		e.post("503 the app has failed", "outage")
		e.post("400 record 2", "large")
		e.post(`200 {"records":0,`, "")
		e.post("403 unknown host", "a", "Host: evil.example")
		for range 2 { // the handler returns no key, so the header means nothing
			e.post(`200 {"records":2,"duplicate":false}`, "a b", "Idempotency-Key: a")
		}
		e.expectStored("[a b a b]")
	})
}

func TestGzip(t *testing.T) {
	const limit, gzipped = 100_000, "Content-Encoding: gzip"
	full := "1" + strings.Repeat(" ", limit-1)
	bomb := strings.Repeat(compress(t, strings.Repeat(" ", 1<<20)), 50) // concatenated members form one body
	onBothPaths[int](t, nil, []httpsource.Option{httpsource.MaxBody(limit)}, func(t *testing.T, e endpoint[int]) {
		e.post(storedOne, compress(t, full), gzipped, "Idempotency-Key: a")
		e.post(duplicate, full, "Idempotency-Key: a")
		e.post("413 ", compress(t, full+" "), gzipped)
		for range 40 { // if the bombs' memory weren't released, the status would become 429
			e.post("413 ", bomb, gzipped)
		}
		whole := compress(t, "2 3")
		e.post("400 the body isn't valid gzip", whole[:len(whole)-1], gzipped)
		e.post("400 the body isn't valid gzip", "4", gzipped)
		e.post("415 ", compress(t, whole), gzipped, gzipped)
		e.expectStored("[1]")
	})
}

func TestCORS(t *testing.T) {
	t.Setenv("LEAT_HTTP_ALLOW", "https://blog.example")
	opts := []httpsource.Option{httpsource.Token("secret"), httpsource.AllowOrigins("https://shop.example")}
	onBothPaths[int](t, nil, opts, func(t *testing.T, e endpoint[int]) {
		const login = "Authorization: Bearer secret"
		const crossSite = "Sec-Fetch-Site: cross-site"
		const asks = "Access-Control-Request-Method: POST"
		expect := func(h http.Header, name, want string) {
			t.Helper()
			if got := strings.Join(h.Values("Access-Control-"+name), "|"); got != want {
				t.Errorf("Access-Control-%s is %q, want %q", name, got, want)
			}
		}
		for _, origin := range []string{"https://shop.example", "https://blog.example"} {
			from := "Origin: " + origin
			preflight := e.send(t.Context(), http.MethodOptions, "204 ", "", from, crossSite, asks, "Access-Control-Request-Headers: authorization,content-type")
			expect(preflight, "Allow-Origin", origin)
			expect(preflight, "Allow-Methods", "POST")
			expect(preflight, "Allow-Headers", "authorization,content-type")
			expect(e.post(storedOne, "1", from, crossSite, login), "Allow-Origin", origin)
			expect(e.post("401 ", "2", from, crossSite), "Allow-Origin", origin)
		}
		const stranger = "Origin: https://shop.example.evil.example"
		expect(e.send(t.Context(), http.MethodOptions, "403 ", "", stranger, crossSite, asks), "Allow-Origin", "")
		expect(e.post("403 ", "3", stranger, crossSite, login), "Allow-Origin", "")
		e.expectStored("[1 1]")
	})
}

func TestMistakes(t *testing.T) {
	mistakes := map[*httpsource.Source[string, Event]]string{
		httpsource.Handle[Event](":1", nil):                                                               "nil handler",
		httpsource.JSON[Event](":1", httpsource.HandlerAuthenticates()):                                   "use Handle",
		httpsource.Handle(":1", gitHub("a"), httpsource.HandlerAuthenticates(), httpsource.Token("text")): "remove either",
	}
	for _, origin := range []string{"*", "null", "a.example", "https://a.example/", "https://*.example", "https://A.example", "https://a.example:443"} {
		mistakes[httpsource.JSON[Event](":1", httpsource.AllowOrigins("http://localhost:3000", origin))] = strconv.Quote(origin)
	}
	for s, want := range mistakes {
		if err := s.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %s", err, want)
		}
	}
}
