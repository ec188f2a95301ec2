package progressmeter

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upstream"
)

func TestReportWithoutOffsetsKeepsThoseThatItReplaces(t *testing.T) {
	of := func(offset int64) map[string][]int64 { return map[string][]int64{"t": {offset}} }
	queue := make(chan *progress.Report, 1)
	want := progress.Offsets{Ends: of(9), Stable: of(7), Lag: of(4)}
	replace(queue, &progress.Report{From: 1, Offsets: want})
	replace(queue, &progress.Report{From: 2})
	if got := <-queue; got.From != 2 || !reflect.DeepEqual(got.Offsets, want) {
		t.Errorf("the report is %+v", got)
	}
}

func TestProcessThatHasMeasuredAloneRingsForItsCommits(t *testing.T) {
	m := &loop{Meter: &Meter{}, pace: &progress.Pace{}, series: &plantopic.Series{}, last: &progress.Snapshot{}, reports: &reports{}}
	m.upstream = upstream.NewWatcher(upstream.Config{Plan: &plan.Physical{}, Now: time.Now})
	m.heeds.Committed = true
	m.forget()
	m.ring()
	if !m.reports.rings.peek().Committed {
		t.Error("the reporting process hasn't been told")
	}
}

// Every process reads the partition with the reports, so records for the reporting process must stay out of it.
func TestRingsBypassTheOtherProcesses(t *testing.T) {
	for _, isFromOlderRelease := range []bool{false, true} {
		t.Run(fmt.Sprint("older=", isFromOlderRelease), func(t *testing.T) {
			c, err := client.New(client.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}})
			check(t, err)
			t.Cleanup(c.Close)
			topic := plantopic.DescribeProgress("app", 1)
			var want int64
			if isFromOlderRelease { // such a topic has a single partition
				topic.Partitions = 1
				want = 1
			}
			check(t, plantopic.Create(t.Context(), c, topic))
			leader := newMeter(t, c, zerolog.Nop()).openReports(1, 1, true)
			defer leader.close()
			follower := newMeter(t, c, zerolog.Nop()).openReports(1, 2, false)
			defer follower.close()
			await.True(t, "the connections", func() bool { return leader.connected.Load() && follower.connected.Load() })

			follower.ring(progress.Signs{Hurried: true})
			await.True(t, "the ring", leader.signs.hurried.Load)
			end, err := c.ListOffset(t.Context(), client.Partition{Topic: topic.Name, Partition: reportPartition}, client.LatestOffset)
			if err != nil || end != want {
				t.Errorf("the reports' partition has %d records, want %d: %v", end, want, err)
			}
			leader.send(&progress.Report{Program: 1, From: 1})
			await.True(t, "the report", func() bool { return len(follower.in) > 0 })
		})
	}
}

func TestUnreadableProgressRecordIsLogged(t *testing.T) {
	for _, key := range []string{announcementKey, reportKey, deltaKey} {
		var log strings.Builder
		m := newMeter(t, nil, zerolog.New(&log))
		r := &reports{Meter: m, base: []byte("an earlier report")}
		r.leads = key == announcementKey
		err := r.take(0, []plan.Record{{Offset: 7, Key: []byte(key), Value: []byte("damaged")}}, nil)
		if err != nil || !strings.Contains(log.String(), key+" at offset 7") {
			t.Errorf("a damaged %s gives the error %v and the log %q", key, err, log.String())
		}
	}
}

func TestDeltaIsSmallAndNeedsItsBase(t *testing.T) {
	ends := make([]int64, 1000)
	for i := range ends {
		ends[i] = int64(i * i * 7919)
	}
	report := &progress.Report{Offsets: progress.Offsets{Ends: map[string][]int64{"t": ends}}}
	var w deltaWriter
	send := func(at time.Duration, wantKey string) []byte {
		t.Helper()
		ends[500]++
		key, value, err := w.record(report.Encode(), time.Unix(0, 0).Add(at))
		if err != nil || key != wantKey {
			t.Fatalf("after %v, the key is %q, want %q: %v", at, key, wantKey, err)
		}
		return value
	}
	base := send(0, reportKey)
	delta := send(time.Second, deltaKey)
	if got, err := applyDelta(base, delta); err != nil || !bytes.Equal(got, report.Encode()) || len(delta) > 100 {
		t.Errorf("a delta of %d bytes gives %.50q: %v", len(delta), got, err)
	}
	if _, err := applyDelta(send(baseInterval, reportKey), delta); !errors.Is(err, errOtherBase) {
		t.Errorf("with another base, the error is %v", err)
	}
}
