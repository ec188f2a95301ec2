package console

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// values returns the values of all pages of a search.
func (f *fixture) values(path string) (values []string) {
	for cursor := ""; ; {
		d := get[recordsData](f, path+"&cursor="+cursor)
		for _, r := range d.Records {
			values = append(values, r.Value.Text)
		}
		cursor = d.Cursor
		if cursor == "" {
			return values
		}
	}
}

func TestPagesContainEachRecordOnceAndInOrder(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 4)
	const n = 700
	start := time.Now().Add(-time.Hour).Truncate(time.Second).UTC()
	partitionOf := func(i int) int { return min(i%5, 2) }
	f.produce("t", n, func(i int) (int, record.Record) {
		return partitionOf(i), record.Record{Timestamp: start.UnixMilli() + int64(i), Key: fmt.Append(nil, "k", i%7), Value: fmt.Append(nil, i)}
	})
	middle := url.QueryEscape(timeText(start.UnixMilli() + 300))
	for query, selects := range map[string]func(i int) bool{
		"order=newest":                     func(int) bool { return true },
		"order=oldest":                     func(int) bool { return true },
		"key=k3":                           func(i int) bool { return i%7 == 3 },
		"filter=value<222":                 func(i int) bool { return i < 222 },
		"order=oldest&filter=value>444":    func(i int) bool { return i > 444 },
		"from=" + middle:                   func(i int) bool { return i <= 300 },
		"order=oldest&from=" + middle:      func(i int) bool { return i >= 300 },
		"order=oldest&from=1m":             func(int) bool { return false },
		"partition=0&from=60":              func(i int) bool { return i%5 == 0 && i <= 300 },
		"order=oldest&partition=0&from=60": func(i int) bool { return i%5 == 0 && i >= 300 },
	} {
		var want []string
		for i := range n {
			if selects(i) {
				want = append(want, fmt.Sprint(i))
			}
		}
		if !strings.Contains(query, "oldest") {
			slices.Reverse(want)
		}
		if got := f.values("/topics/t?" + query); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", query, got, want)
		}
		if got := strings.Count(f.text("/api/topics/t/download?"+query), "\n"); got != len(want) {
			t.Errorf("%s: the download has %d records, want %d", query, got, len(want))
		}
	}
	for _, query := range []string{"partition=4", "from=soon", "filter=(", "cursor=1", "order=random"} {
		if status, body := f.send("/api/topics/t?"+query, nil); status != http.StatusBadRequest {
			t.Errorf("%s: got %d: %s", query, status, body)
		}
	}
	if events := f.text("/events/topics/t?key=none"); !regexp.MustCompile(`(?s)progress.*700 of 700 searched.*event: done`).MatchString(events) {
		t.Errorf("a search sends the events %s", events)
	}
}

func TestAbortedRecordsAreMarked(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 1)
	p, err := kgo.NewClient(kgo.SeedBrokers(f.bootstrap...), kgo.TransactionalID("p"), kgo.DefaultProduceTopic("t"))
	must(t, err)
	defer p.Close()
	for _, value := range []string{"aborted", "committed", "open"} {
		must(t, p.BeginTransaction())
		must(t, p.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
		if value != "open" {
			must(t, p.EndTransaction(t.Context(), value == "committed"))
		}
	}
	if got := f.values("/topics/t?"); !slices.Equal(got, []string{"committed"}) {
		t.Errorf("got %q", got)
	}
	for _, offset := range []string{"0", "2", "4"} {
		if d := get[recordData](f, "/topics/t/records/0/"+offset); d.Uncommitted == (d.Value.Text == "committed") {
			t.Errorf("got %+v", d)
		}
	}
	for _, offset := range []string{"1", "5", "99"} {
		if status, body := f.send("/api/topics/t/records/0/"+offset, nil); status != http.StatusNotFound {
			t.Errorf("offset %s: got %d: %s", offset, status, body)
		}
	}
}

func TestProduceAndDownload(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 3)
	partition := fmt.Sprint(client.PartitionOf([]byte("k"), 3))
	for i, c := range [][3]string{{"string", "", ""}, {"hex", "ff 00", "\xff\x00"}, {"int32", "-2", "\xff\xff\xff\xfe"}, {"json", "[\r\n]", "[\n]"}, {"null", "x", ""}} {
		if status, body := f.post("/topics/t/produce", "key", "k", "value_format", c[0], "value", c[1], "headers", "a=b=c\r\n"); status != http.StatusOK {
			t.Fatal(body)
		}
		r, _, err := inspect.ParseJSON([]byte(f.text(fmt.Sprint("/api/topics/t/download?record=", partition, ":", i))), 0)
		if err != nil || string(r.Value) != c[2] || (r.Value == nil) != (c[0] == "null") || string(r.Headers[0].Value) != "b=c" {
			t.Errorf("%q: got %+v, %v", c, r, err)
		}
	}
}

func TestSecretsAreNeitherShownNorFound(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 1)
	if status, body := f.post("/topics/t/produce", "value_format", "string", "value", "sesame", "headers", "leat.secret="); status != http.StatusOK {
		t.Fatal(body)
	}
	for _, path := range []string{"/api/topics/t", "/api/topics/t/records/0/0", "/api/topics/t/download?record=0:0", "/api/topics/t/download"} {
		if body := f.text(path); strings.Contains(body, "sesame") || !strings.Contains(body, "does not show") {
			t.Errorf("%s has %s", path, body)
		}
	}
	if got := f.values("/topics/t?filter=sesame&"); len(got) > 0 {
		t.Errorf("a search finds %q", got)
	}
}

func TestHighlightOnlyAddsSpace(t *testing.T) {
	const text = `{"a\":,":[1,{},-2e3,"\\"],"b":null}`
	for n := range len(text) + 1 {
		got := ""
		for _, s := range highlight(text[:n]) {
			got += strings.TrimSpace(s.Text)
		}
		if got != text[:n] {
			t.Errorf("got %s, want %s", got, text[:n])
		}
	}
}
