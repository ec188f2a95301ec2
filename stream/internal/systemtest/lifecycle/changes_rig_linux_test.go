package lifecycle_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
)

// shopTimeout leaves time for a handover to be abandoned and repeated, as can happen on an overloaded machine.
const shopTimeout = 4 * await.Timeout

// shopRig runs a shopJob and its producers.
type shopRig struct {
	*cluster
	shopInput
	database *pgtest.Server
	producer *kgo.Client

	release   *release
	processes []*shopProcess
	// readers maps each order's number to the number of the release that has read it last.
	readers sync.Map
	// checkedUntil is the time up to which the results have been checked. neededFrom was that time before the last change
	// was deployed, so a rollback needs the orders from then on.
	checkedUntil, neededFrom time.Duration
	// lastStored has the database's values at the last check, and lastComputed has the right ones. A correction of an
	// old hour may still have been on its way.
	lastStored, lastComputed results
}

// newShopRig returns a rig whose job has processed more orders than retention will keep.
func newShopRig(t *testing.T, job shopJob) *shopRig {
	const partitions = 2
	r := &shopRig{database: pgtest.NewPublisher(t, brokertest.FreeAddress(t)), release: &release{job: job}}
	r.database.Query(t, shopSchema)
	r.catalog.movingRegion = 1
	r.cluster = newCluster(t, brokertest.InMemoryDisk(), brokertest.Set("log.cleaner.backoff.ms", "500")).create(partitions, "orders", "malformed")
	r.config.CommitInterval = 0 // the default
	compacted := map[string]string{"cleanup.policy": "compact", "segment.ms": "1200000", "min.cleanable.dirty.ratio": "0"}
	r.must(r.client.CreateTopics(t.Context(), client.NewTopic{Name: "products", Partitions: partitions, Replication: -1, Config: compacted}))
	r.producer = get(kgo.NewClient(kgo.SeedBrokers(r.broker.Addr()), kgo.ProducerLinger(0)))(t)
	t.Cleanup(r.producer.Close)
	for product := range int64(productCount) {
		r.catalog.cents[product] = 100 + 30*product
		r.writeProduct(product)
	}
	r.tradeFor(orderRetention + time.Hour)
	r.scaleTo(1)
	r.expectResults()
	return r
}

// beginChange lets an hour pass, and checks that compaction is keeping up.
func (r *shopRig) beginChange() {
	r.Helper()
	r.neededFrom = r.checkedUntil
	r.hasNewFormat = r.release.job.hasReport
	r.tradeFor(time.Hour)
	isOld := func(record plan.Record) bool {
		return record.Timestamp < shopOpening.Add(r.checkedUntil-3*time.Hour).UnixMilli()
	}
	r.tradeUntil(func() error {
		if slices.ContainsFunc(r.read(client.Partition{Topic: "products"}), isOld) {
			return errors.New("compaction hasn't removed the old prices")
		}
		return nil
	})
}

// shopProcess is a process that can be stopped without waiting for it.
type shopProcess struct {
	*stream.App
	beginStop context.CancelFunc
	// alive ends when Run has returned.
	alive context.Context
}

func (r *shopRig) program() *topology.Plan {
	number := r.release.number
	noteReader := func(o shopOrder) { r.readers.Store(o.Number, number) }
	return get(r.release.job.topology(r.database.URL, noteReader).Build())(r)
}

// addProcess starts a process of the current release, and waits until it is ready.
func (r *shopRig) addProcess() {
	r.Helper()
	app := get(stream.New(r.program(), r.config))(r)
	ctx, beginStop := context.WithCancel(r.Context())
	alive, end := context.WithCancel(context.Background())
	go func() {
		defer end()
		if err := app.Run(ctx); err != nil {
			r.Error(err)
		}
	}()
	r.Cleanup(func() { <-alive.Done() })
	r.processes = append(r.processes, &shopProcess{app, beginStop, alive})
	r.tradeUntil(app.Ready)
}

func (r *shopRig) stopOldestProcess() {
	r.Helper()
	oldest := r.processes[0]
	r.processes = slices.Delete(r.processes, 0, 1)
	oldest.beginStop()
	r.tradeUntil(func() error {
		if oldest.alive.Err() == nil {
			return errors.New("a process hasn't stopped")
		}
		return nil
	})
}

func (r *shopRig) scaleTo(processes int) {
	r.Helper()
	for len(r.processes) < processes {
		r.addProcess()
	}
	for len(r.processes) > processes {
		r.stopOldestProcess()
	}
}

// rollOut replaces one process after the other, as Kubernetes would, and checks the results.
func (r *shopRig) rollOut(next *release) {
	r.Helper()
	next.previous = r.release
	next.number = r.release.number + 1
	next.pricedAt = int64(len(r.placed)) - 1
	r.release = next

	compared := get(admin.ComparePlan(r.Context(), r.program(), r.config))(r)
	r.Log(compared)
	if !compared.Compatible() || strings.Contains(compared.String(), deploy.Irreversible) {
		r.Fatal("the deploy is refused, or can't be undone")
	}
	for range len(r.processes) {
		r.addProcess()
		r.stopOldestProcess()
	}
	r.expectResults()
}
