package rollup_test

import (
	"compress/gzip"
	"encoding/gob"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
)

var oldFormats = []string{rollupinfo.FirstFormat, rollupinfo.SecondFormat}

func readOldRun(t *testing.T, format string) (run oldRun) {
	file, err := os.Open(filepath.Join("testdata", format+".gob.gz"))
	if err != nil {
		t.Fatal(err)
	}
	unzipped, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(gob.NewDecoder(unzipped).Decode(&run), file.Close()); err != nil {
		t.Fatal(err)
	}
	return run
}

type convertedRows map[rollupinfo.Store]rollupinfo.Rows

// convert converts an old state for the rig's rules.
func (r *rig) convert(format string, s oldState) (converted convertedRows, losses []string, err error) {
	var converter rollupinfo.Converter
	for _, sub := range sealed.Open(r.Driver).Cluster().Plan().SubTopologies {
		for _, o := range sub.Operators {
			if o.Converter != nil {
				converter = o.Converter
			}
		}
	}
	config, err := converter.Config()
	if err != nil {
		return nil, nil, err
	}
	old := rollupinfo.OldRollup{Format: format, Collectors: recordedPartitions, Mergers: recordedPartitions}
	old.Read = func(store rollupinfo.Store) (rollupinfo.Rows, error) {
		if store.Stage == rollupinfo.Collector {
			return s.Collectors[store.Partition], nil
		}
		return s.Mergers[store.Partition], nil
	}
	old.InFlight = func(merger int32, each func([]byte) error) error {
		for _, value := range s.InFlight[merger] {
			if err := each(value); err != nil {
				return err
			}
		}
		return nil
	}
	converted = convertedRows{}
	losses, err = converter.Convert(config, old, func(store rollupinfo.Store, rows rollupinfo.Rows) error {
		converted[store] = rows
		return nil
	})
	return converted, losses, err
}

// continueFrom restarts the rig with converted rows, and sends the requests after a second.
func (r *rig) continueFrom(converted convertedRows, second int) []oldResult {
	cluster := sealed.Open(r.Driver).Cluster()
	suffixes := map[rollupinfo.Stage]string{rollupinfo.Collector: "-r-series-changelog", rollupinfo.Merger: "-r-changelog"}
	for topic := range cluster.Log {
		for store, rows := range converted {
			if !strings.HasSuffix(topic, suffixes[store.Stage]) {
				continue
			}
			for key, value := range rows {
				cluster.Append(client.Partition{Topic: topic, Partition: store.Partition}, plan.Record{Key: []byte(key), Value: value})
			}
		}
	}
	r.Crash()
	for second += requestStep; second <= lastRequest; second += requestStep {
		if second == editSecond {
			r.deploy(append(slices.Clone(r.config.Rules), recordedConfig(second).Rules[len(recordedConfig(0).Rules):]...)...)
		}
		r.send(noon+int64(second)*1000+200, recordedRequest(second)...)
		if second%600 == 0 {
			r.Restart()
		}
	}
	return allResults(r)
}

// byWindow returns the results that all releases must agree on, by series and time. That leaves out the windows that began with
// the input, the last ones, the starting values of totals, and rule odd.
func byWindow(all []oldResult) map[string][]oldResult {
	windows := map[string][]oldResult{}
	for _, r := range all {
		second := (r.Time - noon) / 1000
		name, _, _ := strings.Cut(r.Series, "{")
		isFirst := second <= 120
		for suffix, length := range map[string]int64{"5m": 300, "20m": 1200} {
			if strings.HasSuffix(name, suffix) {
				isFirst = second <= length
			}
		}
		if r.Time%1000 == 0 && !isFirst && second <= lastRequest-180 && !strings.HasPrefix(name, "odd:") {
			key := fmt.Sprint(r.Series, " at ", second)
			windows[key] = append(windows[key], r)
		}
	}
	return windows
}

func resultsOf(all []oldResult, series string, second int64) []oldResult {
	return slices.DeleteFunc(slices.Clone(all), func(r oldResult) bool { return r.Series != series || r.Time != noon+1000*second })
}

// The old release's results, followed by today's, must be those of a run in which today's code has seen all samples.
func TestConvertedRollupContinues(t *testing.T) {
	want := byWindow(newEmptyRig(t, recordedPartitions, recordedConfig(0)).continueFrom(nil, -requestStep))
	if len(want) < 1000 {
		t.Fatalf("only %d results are compared", len(want))
	}
	for _, format := range oldFormats {
		run := readOldRun(t, format)
		for _, s := range run.States {
			t.Run(fmt.Sprint(format, "/", s.Second), func(t *testing.T) {
				if s.Second != lateRequest+10 {
					slow.Extra(t)
				}
				r := newEmptyRig(t, recordedPartitions, recordedConfig(s.Second))
				converted, losses, err := r.convert(format, s)
				if err != nil || losses != nil {
					t.Fatal(err, losses)
				}
				if again, _, err := r.convert(format, s); err != nil || !reflect.DeepEqual(again, converted) {
					t.Errorf("a second conversion has other rows: %v", err)
				}
				all := slices.Concat(run.Results[:s.Emitted], r.continueFrom(converted, s.Second))
				compareWindows(t, byWindow(all), want)
				if s.Second < lateRequest {
					return
				}
				// Today's code would have treated these groups differently, but it must continue the totals that were emitted.
				for _, series := range []string{`odd:odd:total1m{job="late"}`, `odd:odd:total1m{job="pauses"}`} {
					got, want := resultsOf(all, series, 2520), resultsOf(run.Results, series, 2520)
					if len(want) != 1 || !slices.Equal(got, want) {
						t.Errorf("got %v, want %v", got, want)
					}
				}
			})
		}
	}
}

// A rescale copies each store to the new tasks. They must notice that, even if no task has saved the store since its conversion.
func TestConvertedRollupCanBeRescaled(t *testing.T) {
	slow.Extra(t)
	want := byWindow(newEmptyRig(t, recordedPartitions, recordedConfig(0)).continueFrom(nil, -requestStep))
	for _, format := range oldFormats {
		run := readOldRun(t, format)
		s := run.States[len(run.States)-2]
		r := newEmptyRig(t, 2*recordedPartitions, recordedConfig(s.Second))
		converted, _, err := r.convert(format, s)
		if err != nil {
			t.Fatal(err)
		}
		for store, rows := range maps.Clone(converted) {
			store.Partition += recordedPartitions
			converted[store] = rows
		}
		compareWindows(t, byWindow(slices.Concat(run.Results[:s.Emitted], r.continueFrom(converted, s.Second))), want)
	}
}

func compareWindows(t *testing.T, got, want map[string][]oldResult) {
	t.Helper()
	isClose := func(a, b oldResult) bool { return a.Stale == b.Stale && math.Abs(a.Value-b.Value) < 1e-6 }
	keys := maps.Clone(want)
	maps.Copy(keys, got)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if !slices.EqualFunc(got[key], want[key], isClose) {
			t.Errorf("%s: got %v, want %v", key, got[key], want[key])
		}
	}
}

// 656e61fb stored its rules, so a change is an ordinary edit. 5b39a483 didn't, so only the other rules can continue.
func TestConversionWithoutARule(t *testing.T) {
	slow.Extra(t)
	configAt := func(second int) rollup.Config {
		config := recordedConfig(second)
		config.Rules = slices.DeleteFunc(config.Rules, func(r rollup.Rule) bool { return r.Name == "gauges" })
		return config
	}
	want := byWindow(newEmptyRig(t, recordedPartitions, configAt(0)).continueFrom(nil, -requestStep))
	for format, wantLosses := range map[string]int{rollupinfo.FirstFormat: 1, rollupinfo.SecondFormat: 0} {
		run := readOldRun(t, format)
		s := run.States[len(run.States)-2]
		r := newEmptyRig(t, recordedPartitions, configAt(s.Second))
		converted, losses, err := r.convert(format, s)
		if err != nil || len(losses) != wantLosses {
			t.Fatal(format, err, losses)
		}
		got := byWindow(slices.Concat(run.Results[:s.Emitted], r.continueFrom(converted, s.Second)))
		maps.DeleteFunc(got, func(key string, _ []oldResult) bool { return strings.HasPrefix(key, "gauges:") })
		compareWindows(t, got, want)
	}
}

func TestDamagedRowIsUnconvertible(t *testing.T) {
	for _, format := range oldFormats {
		run := readOldRun(t, format)
		s := run.States[len(run.States)-1]
		r := newEmptyRig(t, recordedPartitions, recordedConfig(s.Second))
		for _, rows := range []map[string][]byte{s.Collectors[0], s.Mergers[0]} {
			for _, key := range []string{"h\x00\x00\x00\x00", "s\x00\x00\x00\x00", "j\x00\x00\x00\x00"} {
				value, found := rows[key]
				if !found {
					continue
				}
				rows[key] = value[:len(value)/2]
				if _, _, err := r.convert(format, s); !errors.Is(err, rollupinfo.ErrUnconvertible) {
					t.Errorf("%s, with half of row %q: got %v", format, key, err)
				}
				rows[key] = value
			}
		}
	}
}
