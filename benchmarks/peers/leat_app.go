package peers

import (
	"bytes"
	"context"
	"encoding/binary"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/benchmarks/nexmark"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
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
	pricesJob   = "prices"
	orderedJob  = "ordered"
	// These job names may be followed by a space and a number.
	accountsJob = "accounts" // number of partitions
	hoppingJob  = "hopping"  // number of windows per record
	standbysJob = "standbys" // number of standby replicas; otherwise like windowsJob
)

// The variants of windowsJob that pass each event to an aggregation function after the repartition. The function has no
// Merger, so Leat sorts its input.
const (
	// wholeVariant repartitions whole events.
	wholeVariant = "-whole"
	// mappedVariant maps each event to a summary first.
	mappedVariant = "-mapped"
)

// The variants of jobs that run in a container.
const (
	// limitedVariant has a memory budget of budgetBytes.
	limitedVariant = "-limited"
	// paddedVariant of profilesJob also stores large values, and emits every update.
	paddedVariant = "-padded" + limitedVariant
	// joinVariant of profilesJob joins two streams of profiles instead of counting them.
	joinVariant = "-join" + limitedVariant
	// leftJoinVariant also emits the profiles that find no partner.
	leftJoinVariant = "-left" + joinVariant
)

// hoppingAdds counts calls to hoppingJob's aggregation function in this process.
var hoppingAdds atomic.Int64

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

func leatTopology(job string, number int) *topology.Topology {
	t := topology.New()
	if query, ok := nexmark.Queries[job]; ok {
		query.AddTo(t)
		return t
	}
	if job == accountsJob {
		eventsource.Add(t, accountsWith(int32(number)))
		return t
	}
	texts := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	add := func(a, b int64) int64 { return a + b }
	if job == orderedJob {
		t.From(texts("events")).SelectKey(func(v string) string { return v[:6] }).Repartition("again").InOrder().
			Filter(func(v string) bool { return v != "" }).To(texts("out"))
		return t
	}
	if job == hoppingJob {
		size := time.Duration(number) * time.Second
		count := func(n int64, _ string) int64 { hoppingAdds.Add(1); return n + 1 }
		t.From(texts("events")).GroupByKey().Window(topology.Hopping(size, time.Second).Grace(0)).
			Aggregate("counts", count, topology.Merger(add), topology.OnWindowClose()).
			To(topology.NewTopic("out", serde.Windowed(serde.String, size), serde.Int64))
		return t
	}
	if job == profilesJob {
		t.From(topology.NewTopic("events", serde.String, serde.Bytes)).GroupByKey().Reduce("profiles", nextProfile).
			Stream().Filter(func(profile []byte) bool { return visits(profile) > 1 }).
			To(topology.NewTopic("out", serde.String, serde.Bytes))
		return t
	}
	if job+limitedVariant == profilesJob+paddedVariant {
		t.From(topology.NewTopic("events", serde.String, serde.Bytes)).GroupByKey().Aggregate("profiles", nextPaddedProfile).
			Stream().MapValues(func(padded []byte) []byte { return padded[:8] }).
			To(topology.NewTopic("out", serde.String, serde.Bytes))
		return t
	}
	if job+limitedVariant == profilesJob+joinVariant {
		payments := t.From(topology.NewTopic("payments", serde.String, serde.Bytes))
		t.From(topology.NewTopic("events", serde.String, serde.Bytes)).Join("paid", payments, topology.Within(largeJoinWindow).Grace(0), sameProfile).
			To(topology.NewTopic("out", serde.String, serde.Bytes))
		return t
	}
	if job+limitedVariant == profilesJob+leftJoinVariant {
		payments := t.From(topology.NewTopic("payments", serde.String, serde.Bytes))
		t.From(topology.NewTopic("events", serde.String, serde.Bytes)).LeftJoin("paid", payments, topology.Within(largeJoinWindow).Grace(0), sameOrOnlyProfile).
			To(topology.NewTopic("out", serde.String, serde.Bytes))
		return t
	}
	eventsIn := func(name string) topology.Topic[string, event] {
		return topology.NewTopic(name, serde.String, serde.JSON[event]())
	}
	events := t.From(eventsIn("events"))
	summaries := topology.NewTopic("out", serde.String, serde.JSON[summary]())
	page := func(e event) string { return e.Page }
	amount := func(e event) int64 { return e.Amount }
	summarize := func(e event) summary { return summary{e.ID, e.Page, e.Amount} }
	switch job {
	case filterJob:
		events.Filter(func(e event) bool { return e.Type != "view" }).MapValues(summarize).To(summaries)
	case windowsJob, standbysJob:
		events.GroupBy("by-page", page).Window(topology.Tumbling(time.Minute)).Count("views").
			To(topology.NewTopic("out", serde.Windowed(serde.String, time.Minute), serde.Int64))
	case windowsJob + wholeVariant:
		events.GroupBy("by-page", page).Window(topology.Tumbling(time.Minute)).Aggregate("views", func(n int64, _ event) int64 { return n + 1 }).
			To(topology.NewTopic("out", serde.Windowed(serde.String, time.Minute), serde.Int64))
	case windowsJob + mappedVariant:
		events.MapValues(summarize).GroupBy("by-page", func(s summary) string { return s.Page }).
			Window(topology.Tumbling(time.Minute)).Aggregate("views", func(n int64, _ summary) int64 { return n + 1 }).
			To(topology.NewTopic("out", serde.Windowed(serde.String, time.Minute), serde.Int64))
	case joinJob:
		events.Join("paid", t.From(eventsIn("payments")), topology.Within(time.Minute).Grace(time.Minute),
			func(e, payment event) summary { return summary{e.ID, e.Page, payment.Amount} }).To(summaries)
	case sessionsJob:
		events.MapValues(amount).GroupByKey().Window(topology.Session(sessionGap).Grace(0)).Reduce("sessions", add).
			To(topology.NewTopic("out", serde.Session(serde.String), serde.Int64))
	case totalsJob:
		events.MapValues(amount).GroupByKey().Reduce("totals", add).To(topology.NewTopic("out", serde.String, serde.Int64))
	case pricesJob:
		prices := t.From(topology.NewTopic("prices", serde.String, serde.Int64)).ToTable("price-table")
		events.SelectKey(page).Repartition("by-page").
			LeftJoinTable(prices, func(e event, price int64, _ bool) summary { return summary{e.ID, e.Page, price} }).To(summaries)
	case hopsJob:
		events.SelectKey(page).Repartition("by-page").
			SelectKey(func(e event) string { return e.User }).Repartition("by-user").To(eventsIn("out"))
	}
	return t
}

// visits returns the visit count stored at the start of a profile.
func visits(profile []byte) uint64 { return binary.BigEndian.Uint64(profile) }

func nextProfile(old, next []byte) []byte {
	next = bytes.Clone(next)
	binary.BigEndian.PutUint64(next, visits(old)+1)
	return next
}

// nextPaddedProfile counts a visit. A key's profile is always the same, so if the stored value differs from it, the
// count is reset, and the checker will notice.
func nextPaddedProfile(old, profile []byte) []byte {
	next := bytes.Repeat(profile, paddedProfileBytes/len(profile))
	if len(old) > 0 && bytes.Equal(old[8:], next[8:]) {
		binary.BigEndian.PutUint64(next, visits(old)+1)
	}
	return next
}

// sameProfile joins two copies of a profile. If they differ, the result has no visits, and the checker will notice.
func sameProfile(left, right []byte) []byte {
	if !bytes.Equal(left, right) {
		return make([]byte, 8)
	}
	return left
}

func sameOrOnlyProfile(left, right []byte, found bool) []byte {
	if !found {
		return left
	}
	return sameProfile(left, right)
}

// leatApp is a job that runs in a child process with default settings.
type leatApp struct {
	*stream.App
	stop func()
}

func startLeatApp(job, app, broker, dir string, port stream.QueryPort) (*leatApp, error) {
	job, argument, _ := strings.Cut(job, " ")
	number, _ := strconv.Atoi(argument)
	job, isLimited := strings.CutSuffix(job, limitedVariant)
	plan, err := leatTopology(job, number).Build()
	if err != nil {
		return nil, err
	}
	config := stream.Config{AppID: app, Bootstrap: []string{broker}, StateDir: dir, Logger: zerolog.New(os.Stderr).Level(zerolog.WarnLevel)}
	config.Query = port
	config.TuneGC = true // as in a program
	if isLimited {
		config.MemoryBytes = budgetBytes
	}
	switch job {
	case standbysJob:
		config.StandbyReplicas = number
	case orderedJob:
		config.MemoryBytes = 64 << 20
	}
	a := &leatApp{}
	a.App, err = stream.New(plan, config)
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
