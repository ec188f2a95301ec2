package peers

import (
	"bytes"
	"context"
	"encoding/binary"
	"log"
	"os"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/fastjson"
)

// The stream jobs. The programs of the competitors use the same names.
const (
	filterJob   = "filter"
	windowsJob  = "windows"
	joinJob     = "join"
	sessionsJob = "sessions"
	totalsJob   = "totals"
	profilesJob = "profiles"
	hopsJob     = "hops"
	accountsJob = "accounts"
)

// fastSuffix, behind the name of a job, makes Leat decode with package fastjson.
const fastSuffix = "-fastjson"

const sessionGap = 30 * time.Second

// event is what a user has done in a shop. It has about 300 bytes of JSON.
type event struct {
	ID       int64    `json:"id"`
	Time     int64    `json:"time"`
	Type     string   `json:"type"`
	User     string   `json:"user"`
	Session  string   `json:"session"`
	Page     string   `json:"page"`
	Referrer string   `json:"referrer"`
	Country  string   `json:"country"`
	Agent    string   `json:"agent"`
	Amount   int64    `json:"amount"`
	Mobile   bool     `json:"mobile"`
	Tags     []string `json:"tags"`
}

type summary struct {
	ID     int64  `json:"id"`
	Page   string `json:"page"`
	Amount int64  `json:"amount"`
}

func leatTopology(job string) *topology.Topology {
	t, decoder := topology.New(), serde.JSON[event]()
	job, fast := strings.CutSuffix(job, fastSuffix)
	if fast {
		decoder = fastjson.Serde[event]()
	}
	if job == accountsJob {
		eventsource.Add(t, accounts)
		return t
	}
	if job == profilesJob {
		t.From(topology.NewTopic("events", serde.String, serde.Bytes)).GroupByKey().Reduce("profiles", nextProfile).
			Stream().Filter(func(profile []byte) bool { return visits(profile) > 1 }).
			To(topology.NewTopic("out", serde.String, serde.Bytes))
		return t
	}
	eventsIn := func(name string) topology.Topic[string, event] {
		return topology.NewTopic(name, serde.String, decoder)
	}
	events, summaries := t.From(eventsIn("events")), topology.NewTopic("out", serde.String, serde.JSON[summary]())
	page, amount := func(e event) string { return e.Page }, func(e event) int64 { return e.Amount }
	add := func(a, b int64) int64 { return a + b }
	switch job {
	case filterJob:
		events.Filter(func(e event) bool { return e.Type != "view" }).
			MapValues(func(e event) summary { return summary{e.ID, e.Page, e.Amount} }).To(summaries)
	case windowsJob:
		events.GroupBy("by-page", page).Window(topology.Tumbling(time.Minute)).Count("views").
			To(topology.NewTopic("out", serde.Windowed(serde.String, time.Minute), serde.Int64))
	case joinJob:
		events.Join("paid", t.From(eventsIn("payments")), topology.Within(time.Minute).Grace(time.Minute),
			func(e, payment event) summary { return summary{e.ID, e.Page, payment.Amount} }).To(summaries)
	case sessionsJob:
		events.MapValues(amount).GroupByKey().Window(topology.Session(sessionGap)).Reduce("sessions", add).
			To(topology.NewTopic("out", serde.Session(serde.String), serde.Int64))
	case totalsJob:
		events.MapValues(amount).GroupByKey().Reduce("totals", add).To(topology.NewTopic("out", serde.String, serde.Int64))
	case hopsJob:
		events.SelectKey(page).Repartition("by-page").
			SelectKey(func(e event) string { return e.User }).Repartition("by-user").To(eventsIn("out"))
	}
	return t
}

// visits returns the number with which a profile begins.
func visits(profile []byte) uint64 { return binary.BigEndian.Uint64(profile) }

func nextProfile(old, next []byte) []byte {
	next = bytes.Clone(next)
	binary.BigEndian.PutUint64(next, visits(old)+1)
	return next
}

// leatApp is a job that runs in a child process with default settings.
type leatApp struct {
	*stream.App
	stop func()
}

func startLeatApp(job, app, broker, dir string) (*leatApp, error) {
	plan, err := leatTopology(job).Build()
	if err != nil {
		return nil, err
	}
	a := &leatApp{}
	a.App, err = stream.New(plan, stream.Config{
		AppID: app, Bootstrap: []string{broker}, StateDir: dir,
		Logger: zerolog.New(os.Stderr).Level(zerolog.WarnLevel),
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	a.stop = func() { cancel(); <-done }
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil && ctx.Err() == nil {
			log.Fatal(err)
		}
	}()
	return a, nil
}

func (a *leatApp) runningTasks() (n int) {
	for _, task := range a.Health().Tasks {
		if task.Running {
			n++
		}
	}
	return n
}
