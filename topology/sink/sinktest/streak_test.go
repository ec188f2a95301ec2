package sinktest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
)

// awaitCritical waits until the app has exactly these critical problems, each as "kind subject count".
func (r *rig) awaitCritical(want ...string) {
	r.Helper()
	await.True(r, fmt.Sprintf("the critical problems are %q", want), func() bool {
		var got []string
		for _, p := range r.app.Health().Problems {
			if p.Severity == "critical" && p.Detail != "" && !p.Ending {
				got = append(got, fmt.Sprint(p.Kind, " ", p.Subject, " ", p.Count))
			}
		}
		return slices.Equal(got, want)
	})
}

func refuseX(r *topology.Record[string, string]) error {
	if r.Value == "x" {
		return errors.New("refused")
	}
	return nil
}

func TestStreakIsAProblemUntilARecordSucceeds(t *testing.T) {
	r := newRig(t)
	top := topology.New(topology.OnError(topology.Skip()))
	s := top.From(input)
	s.PeekRecord(refuseX, topology.Named("check"))
	s.ToSink("out", &target{Fail: func(b batch) error {
		if slices.ContainsFunc(b.Records, func(r sink.Record[string, string]) bool { return r.Value == "x" }) {
			return sink.ErrRejected
		}
		return nil
	}})
	r.send("xa" + strings.Repeat("x", 1001))
	r.run(top)
	r.awaitCritical("losing-operator check 1001", "losing-operator out 1001")
	r.send("a")
	r.awaitCritical()
}

func TestPausedTaskIsAProblemOfItsOperator(t *testing.T) {
	r := newRig(t)
	top := topology.New(topology.OnError(topology.Skip().PauseAfter(2)))
	top.From(input).PeekRecord(refuseX, topology.Named("check"))
	r.send("xxx")
	r.run(top)
	r.awaitCritical("paused-after-failures check 1")
}
