//go:build linux

package main

import (
	"context"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Operators of every kind refuse some valid orders, and write them to the topic "refused". The comparison knows nothing about
// that. So it succeeds only if the redrives have brought each of these orders to each output exactly once.

var refused = topology.OnError(topology.DeadLetter("refused"))

// picky is the shared directory. Operators refuse orders while it has the file "picky".
type picky string

func (p picky) file() string { return filepath.Join(string(p), "picky") }

func (p picky) begin() error { return os.WriteFile(p.file(), nil, 0o644) }

func (p picky) end() error { return os.RemoveAll(p.file()) }

// refusal returns an error for one order in 200. Each operator refuses other ones.
func (p picky) refusal(operator, order string) error {
	if crc32.ChecksumIEEE([]byte(order+operator))%200 != 0 {
		return nil
	}
	if _, err := os.Stat(p.file()); err != nil {
		return nil
	}
	return errors.New("refused for now")
}

// check adds an operator that only refuses orders.
func (p picky) check(s textStream, name string) textStream {
	return s.PeekRecord(func(r *textRecord) error { return p.refusal(name, r.Value) }, topology.Named(name), refused)
}

// parcel is a type that only dead letters store.
type parcel struct{ Order string }

// ship passes orders through a waiting join, Distinct, a call and a timer to the sink.
func ship(p picky, orders textStream, regions *topology.Table[string, string], target remoteTarget) {
	labeled, _ := orders.JoinTableWithin("label", regions, lateness, func(order, region string) string { return order + " " + region })
	labeled = p.check(labeled, "behind-join")
	labeled.To(texts("labeled")) // Distinct would hide a repeated order

	byID := labeled.SelectKey(func(order string) string { return strings.Fields(order)[0] }).Repartition("by-id", topology.Partitions(2))
	parcels := byID.Distinct("seen", lateness).MapValues(func(order string) parcel { return parcel{order} })
	unique := parcels.MapValuesRecord(func(r *topology.Record[string, parcel]) (string, error) {
		return r.Value.Order, p.refusal("behind-distinct", r.Value.Order)
	}, topology.Named("behind-distinct"), refused)
	called := unique.MapValuesAsync("call", func(_ context.Context, r *textRecord) (string, error) {
		return r.Value, p.refusal("call", r.Value)
	}, refused)

	due := topology.NewOutput("due", serde.String, serde.String)
	timers := topology.NewWallTimers("timers", serde.String, serde.String, func(c *topology.ProcessorContext, r *textRecord) error {
		if err := p.refusal("timer", r.Value); err != nil {
			return err
		}
		return due.Forward(c, r.Key, r.Value)
	})
	waited := p.check(called, "behind-call").Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{due},
		Process: func(c *topology.ProcessorContext, r *textRecord) error {
			return timers.Set(c, r.Key, c.WallTime().Add(100*time.Millisecond), r.Value)
		},
	}, topology.Named("timer"), refused)
	waited.Output(due).ToSink("stored", target, refused)
}

// redrive returns the refused orders to the app, or discards them.
func (w *world) redrive(ctx context.Context, options admin.RedriveOptions) (int64, error) {
	report, err := admin.Redrive(ctx, w.config(), "refused", options)
	if err != nil {
		return 0, err
	}
	if !options.Discard {
		w.redriven += report.Redriven
	}
	return report.Redriven, nil
}

// redriveSome is a fault. The operators are picky again after a moment, so some orders may be refused once more.
func (w *world) redriveSome(ctx context.Context) error {
	if err := picky(w.dir).end(); err != nil {
		return err
	}
	n, err := w.redrive(ctx, admin.RedriveOptions{})
	if err != nil {
		return err
	}
	w.say("%d dead letters are redriven", n)
	return errors.Join(w.wait(ctx, w.moment()/4), w.becomePicky())
}

func (w *world) becomePicky() error {
	if !w.has("redrive") {
		return nil
	}
	return picky(w.dir).begin()
}
