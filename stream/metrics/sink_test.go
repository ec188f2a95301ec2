package metrics

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

func TestAnswersOfTheServer(t *testing.T) {
	answers := make(chan func(http.ResponseWriter), 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { (<-answers)(w) }))
	defer server.Close()
	target := RemoteWrite(strings.Replace(server.URL, "//", "//user:secret@", 1))
	position := int64(0)
	for i, c := range []struct {
		records, status int
		text, want      string
	}{
		{2, 400, "out of order sample", "rejected"}, // so that the app halves it
		{1, 400, "out of order sample", "rejected"},
		{1, 400, "duplicate sample for timestamp", "rejected"},
		{1, 400, "out of bounds", "rejected"},
		{2, 204, "", "stored"},
		{1, 503, "", "failed"},
		{1, 409, "conflict", "rejected"},
		{1, 413, "", "rejected"},
		{1, 422, "", "rejected"},
		{1, 500, "native histograms are disabled", "rejected"},
		{1, 500, "too old sample", "rejected"},
		{1, 500, "no space left on device", "failed"},
		{1, 401, "", "failed"},
		{1, 403, "", "failed"},
		{1, 404, "", "failed"},
		{1, 429, "", "failed"},
		{1, 302, "", "failed"},
	} {
		answers <- func(w http.ResponseWriter) {
			w.Header().Set("Location", "/login")
			http.Error(w, c.text, c.status)
		}
		b := batchOf(position, make([]rollup.Sample, c.records)...)
		got := "failed"
		err := target.Write(t.Context(), b)
		if err == nil {
			got, position = "stored", b.To
		} else if errors.Is(err, sink.ErrRejected) {
			got = "rejected"
		}
		if got != c.want || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("step %d: the batch is %s, want %s: %v", i, got, c.want, err)
		}
	}
}

func batchOf[V any](from int64, values ...V) sink.Batch[string, V] {
	b := sink.Batch[string, V]{From: from, To: from + int64(len(values))}
	for i, v := range values {
		b.Records = append(b.Records, sink.Record[string, V]{Value: v, Offset: from + int64(i)})
	}
	return b
}

// store is a server for remote write that takes a request completely or not at all.
type store struct {
	url      string
	mu       sync.Mutex
	lines    []string
	requests int
}

// newStore starts a server. status returns the answer to the samples of a request, each as "tenant series value", or 0 to accept them.
func newStore(t *testing.T, status func(lines []string) int) *store {
	s := &store{}
	decoder, _ := newReceiver(t, Config{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		body, _ = snappy.Decode(nil, body)
		q := decoder.newRequest()
		q.trusted = true
		if err := (remoteWrite{1}).decode(body, q); err != nil {
			t.Error(err)
		}
		var lines []string
		for _, p := range q.points {
			lines = append(lines, fmt.Sprint(cmp.Or(request.Header.Get(tenantHeader), "-"), " ", p.Labels, " ", p.Value))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.requests++
		if code := status(lines); code != 0 {
			http.Error(w, "out of order sample", code)
			return
		}
		s.lines = append(s.lines, lines...)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func acceptAll([]string) int { return 0 }

// want checks the stored samples, and the order of those of each tenant.
func (s *store) want(t *testing.T, lines ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortStableFunc(s.lines, func(a, b string) int { return strings.Compare(strings.Fields(a)[0], strings.Fields(b)[0]) })
	if !slices.Equal(s.lines, lines) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(s.lines, "\n"), strings.Join(lines, "\n"))
	}
}

func TestLargeRequestsAreSplitAndNotRepeated(t *testing.T) {
	failures := 0
	s := newStore(t, func(lines []string) int {
		if len(lines) > 2 {
			return http.StatusRequestEntityTooLarge
		} else if lines[0] == "- x{} 3" && failures == 0 {
			failures++
			return http.StatusServiceUnavailable
		}
		return 0
	})
	target := RemoteWrite(s.url)
	b := batchOf(5, sample("x", 1, 1), sample("x", 2, 2), sample("x", 3, 3), sample("x", 4, 4))
	if err := target.Write(t.Context(), b); err == nil || errors.Is(err, sink.ErrRejected) {
		t.Errorf("got %v", err)
	}
	must(t, target.Write(t.Context(), b))
	s.want(t, "- x{} 1", "- x{} 2", "- x{} 3", "- x{} 4")
}

func TestRetryAfter(t *testing.T) {
	for text, want := range map[string]time.Duration{"": 0, "soon": 0, "120": 2 * time.Minute, time.Now().Add(time.Hour).UTC().Format(http.TimeFormat): time.Hour} {
		if got := retryAfter(http.Header{"Retry-After": {text}}); got > want || got < want*9/10 {
			t.Errorf("%q means %v", text, got)
		}
	}
	for text, want := range map[string]time.Duration{"-5": 0, "99999999999999999999": time.Hour, "Sun, 06 Nov 1994 08:49:37 GMT": 0, "Fri, 31 Dec 9999 23:59:59 GMT": time.Hour} {
		if got := pause.Requested(&answerError{wait: retryAfter(http.Header{"Retry-After": {text}})}); got != want {
			t.Errorf("%q requests %v", text, got)
		}
	}
}

func TestTenantsStayApartInTheReceiver(t *testing.T) {
	r, to := newReceiver(t, Config{})
	for _, tenant := range []string{"red", "blue", ""} {
		post(r, writePath, v1(sample("x", 1, 1, "a", "b")), tenantHeader, tenant)
	}
	to.want(t, `x{__tenant__="blue",a="b"} 1 1`, `x{__tenant__="red",a="b"} 1 1`, `x{a="b"} 1 1`)
	forged := sample("x", 2, 1, metric.TenantLabel, "red")
	for tenant, s := range map[string]rollup.Sample{"": forged, "blue": forged, "red|blue": sample("x", 2, 1)} {
		if answer := post(r, writePath, v1(s), tenantHeader, tenant); answer.Code != http.StatusBadRequest || !strings.Contains(answer.Body.String(), tenantHeader) {
			t.Errorf("tenant %q gets %d %s", tenant, answer.Code, answer.Body)
		}
	}
	must(t, r.Write(t.Context(), forged))
	to.want(t, `x{__tenant__="red"} 2 1`)
}

func TestTenantsStayApartInTheTarget(t *testing.T) {
	b := batchOf(0, sample("x", 1, 1, metric.TenantLabel, "red"), sample("x", 1, 2, metric.TenantLabel, "blue"),
		sample("x", 1, 3, "team", "red", "exported_team", "e"), sample("x", 2, 4, metric.TenantLabel, "red"))
	byHeader := []string{`- x{exported_team="e",team="red"} 3`, "blue x{} 2", "red x{} 1", "red x{} 4"}
	for _, c := range []struct {
		option RemoteWriteOption
		warns  bool
		want   []string
	}{
		{Header("A", "b"), true, byHeader},
		{MultiTenant(), false, byHeader},
		{TenantLabel("team"), false, []string{`- x{team="red"} 1`, `- x{team="blue"} 2`, `- x{exported_exported_team="e",exported_team="red"} 3`, `- x{team="red"} 4`}},
		{Header(tenantHeader, "red"), false, []string{"red x{} 1", `red x{__tenant__="blue"} 2`, `red x{exported_team="e",team="red"} 3`, "red x{} 4"}},
	} {
		var log strings.Builder
		s := newStore(t, acceptAll)
		must(t, RemoteWrite(s.url, c.option).Write(zerolog.New(&log).WithContext(t.Context()), b))
		s.want(t, c.want...)
		if strings.Contains(log.String(), "tenant_label") != c.warns {
			t.Errorf("the log has %q", &log)
		}
	}
}

func TestErrorsOmitTheSecretsInTheAddress(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	batch := sink.Batch[string, rollup.Sample]{Records: []sink.Record[string, rollup.Sample]{{Value: sample("x", 1, 1)}}}
	err := RemoteWrite(server.URL+"/secret/write?u=me&p=secret").Write(t.Context(), batch)
	if err == nil || !strings.Contains(err.Error(), server.URL+" answers 404") {
		t.Errorf("the error is %v", err)
	}
}

func TestAnAnswerThatQuotesTheURLIsRedacted(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		http.Error(w, "requestURI: "+request.RequestURI+"; unsupported path", http.StatusNotFound)
	}))
	defer server.Close()
	batch := sink.Batch[string, rollup.Sample]{Records: recordsOf(sample("x", 1, 1))}
	err := RemoteWrite(server.URL+"/t0ken?u=me&p=t0ken").Write(t.Context(), batch)
	if text := fmt.Sprint(err); strings.Contains(text, "t0ken") || !strings.Contains(text, "unsupported path") {
		t.Errorf("the error is %s", text)
	}
}
