package stream_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// versioned is a topology with a versioned table, a table derived from it, and an unversioned table.
type versioned struct {
	plan         *topology.Plan
	table, upper *topology.Table[string, string]
	plain        *topology.Table[string, string]
}

func newVersioned(t *testing.T, in string) *versioned {
	t.Helper()
	top := topology.New()
	s := top.From(topology.NewTopic(in, serde.String, serde.String))
	v := &versioned{table: s.ToVersionedTable("versions", 100*time.Second), plain: s.ToTable("latest")}
	v.upper = v.table.Filter(func(v string) bool { return v != "two" }).MapValues(func(v string) string { return strings.ToUpper(v) })
	v.plan = must(top.Build())(t)
	return v
}

func valueFrom(second int64, key, value string) plan.Record {
	r := plan.Record{Timestamp: second * 1000, Key: []byte(key)}
	if value != "-" {
		r.Value = []byte(value)
	}
	return r
}

func span(v topology.VersionedValue[string]) string {
	text := fmt.Sprint(v.Value, " ", v.From.Unix(), "-")
	if !v.To.IsZero() {
		text += fmt.Sprint(v.To.Unix())
	}
	return text
}

// Either process can return past values and their validity periods, for both local and remote keys.
func TestQueriesOfVersions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 4)
	q := newVersioned(t, in)
	ctx := t.Context()
	apps := make([]*running, 2)
	for i := range apps {
		apps[i] = c.start(q.plan, listening)
		apps[i].reach(stream.Running)
	}
	var all []plan.Record
	keys := []string{"a", "b", "c", "d", "e", "f"} // on all partitions
	for _, key := range keys {
		all = append(all, valueFrom(100, key, "one"), valueFrom(150, key, "three"), valueFrom(120, key, "two"), valueFrom(140, key, "-"))
	}
	c.produce(in, all...)
	for _, app := range apps {
		versions := app.VersionedTable(q.table)
		upper := app.VersionedTable(q.upper)
		for _, key := range keys {
			eventually(t, func() error { // a task may move yet
				return errors.Join(
					between(ctx, versions, key, 0, 1000, "one 100-120, two 120-140, three 150-"),
					between(ctx, versions, key, 0, 99, ""), between(ctx, versions, key, 100, 100, "one 100-120"),
					between(ctx, versions, key, 119, 120, "one 100-120, two 120-140"), between(ctx, versions, key, 140, 149, ""),
					between(ctx, versions, key, 145, 150, "three 150-"), between(ctx, versions, key, 150, 145, ""),
					asOf(ctx, versions, key, map[int64]string{-5: "", 99: "", 100: "one 100-120", 119: "one 100-120",
						139: "two 120-140", 140: "", 150: "three 150-", 9999: "three 150-", latest: "three 150-"}),
					asOf(ctx, upper, key, map[int64]string{100: "ONE 100-120", 120: "", 150: "THREE 150-"}),
				)
			})
			if _, _, err := versions.GetAsOf(query.WithoutRetries(ctx), key, time.Unix(100, 0), stream.MaxStaleness(time.Nanosecond)); !errors.Is(err, stream.ErrStale) {
				t.Errorf("stale: %v", err)
			}
		}
	}
	// Advance time. Versions that have aged out of the history must not be returned, even if they haven't been swept yet.
	for _, key := range keys {
		c.produce(in, valueFrom(160, key, "-"), valueFrom(230, key, "-"))
	}
	versions := apps[0].VersionedTable(q.table)
	for _, key := range keys {
		eventually(t, func() error {
			return errors.Join(between(ctx, versions, key, 0, 1000, "two 120-140, three 150-160"), between(ctx, versions, key, 0, 129, ""),
				asOf(ctx, versions, key, map[int64]string{110: "", 125: "", 130: "two 120-140", 159: "three 150-160", 160: "", 1000: "", latest: ""}))
		})
	}
}

// latest is a sentinel time that selects the latest version.
const latest = -1000

func asOf(ctx context.Context, versions *stream.VersionView[string, string], key string, want map[int64]string) error {
	for at, want := range want {
		got := ""
		v, found, err := versions.GetAsOf(ctx, key, time.Unix(at, 0))
		if at == latest {
			v, found, err = versions.Get(ctx, key)
		}
		if found {
			got = span(v)
		}
		if err != nil || got != want {
			return fmt.Errorf("%s as of %d is %q, %w, want %q", key, at, got, err, want)
		}
	}
	return nil
}

// between checks a key's versions between two times, given in seconds, in both directions.
func between(ctx context.Context, versions *stream.VersionView[string, string], key string, from, to int64, want string) error {
	for _, opts := range [][]stream.QueryOption{nil, {stream.Reverse()}} {
		var all []string
		for v, err := range versions.Versions(ctx, key, time.Unix(from, 0), time.Unix(to, 0), opts...) {
			if err != nil {
				return err
			}
			all = append(all, span(v))
		}
		if opts != nil {
			slices.Reverse(all)
		}
		if got := strings.Join(all, ", "); got != want {
			return fmt.Errorf("%s from %d to %d had %q, want %q", key, from, to, got, want)
		}
	}
	return nil
}

// Querying a store with the wrong method returns an error that names the right one.
func TestQueriesNameTheRightFunction(t *testing.T) {
	t.Parallel()
	q := newVersioned(t, "in")
	plain := newQueried(t, "lines")
	app := must(stream.New(q.plan, stream.Config{AppID: "idle", Bootstrap: []string{"nobody:1"}}))(t)
	other := must(stream.New(plain.plan, stream.Config{AppID: "idle", Bootstrap: []string{"nobody:1"}}))(t)
	_, _, asTable := app.Table(q.table).Get(t.Context(), "a")
	_, _, asVersions := app.VersionedTable(q.plain).Get(t.Context(), "a")
	var windows error
	for _, windows = range other.VersionedTable(plain.windows).Versions(t.Context(), topology.WindowedKey[string]{}, time.Unix(0, 0), time.Unix(1, 0)) {
	}
	for err, want := range map[error]string{
		asTable:    `store "versions" is a versioned store: use App.VersionedTable`,
		asVersions: `store "latest" is a key-value store: use App.Table`,
		windows:    `store "per-minute" is a window store: use App.WindowedTable`,
	} {
		if err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	versions := app.VersionedTable(q.table)
	if _, _, err := versions.Get(briefly(t), "a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("before Run: %v", err)
	}
	for _, err := range versions.Versions(briefly(t), "a", time.Unix(0, 0), time.Unix(1, 0)) {
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("before Run: %v", err)
		}
	}
}
