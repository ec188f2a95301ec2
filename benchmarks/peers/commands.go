package peers

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
)

// commands is a workload in which callers send deposits to event-sourced accounts. Each caller waits for a reply before it
// sends its next command.
type commands struct{ callers, keys int }

// eventStore handles commands and stores the resulting events.
type eventStore interface {
	// deposit returns the version of the account after the command with this id.
	deposit(ctx context.Context, key, id string, c deposit) (version int64, err error)
	balance(ctx context.Context, key string) (int64, error)
	// events calls the callback for every stored event, in order within each key.
	events(ctx context.Context, each func(storedDeposit)) error
}

type (
	account   struct{ Balance int64 }
	deposit   struct{ Amount int64 }
	deposited struct{ Amount int64 }
)

// decide is the business rule of both systems. It needs the state, so a system cannot simply append the event.
func (a account) decide(c deposit) (deposited, error) {
	if a.Balance+c.Amount > 1e15 {
		return deposited{}, errors.New("the balance would exceed its limit")
	}
	return deposited(c), nil
}

func (a account) evolve(e deposited) account { return account{a.Balance + e.Amount} }

// storedDeposit is an event, or what a caller was told about it.
type storedDeposit struct {
	key, id         string
	version, amount int64
}

// call is a completed command.
type call struct {
	storedDeposit
	began, ended time.Duration // since the start of the sample
}

func (w commands) run(ctx context.Context, t *trial) error {
	start := t.startAccounts
	if family(t.system) == family(postgres) {
		start = t.startEventTable
	}
	store, profiled, err := start(ctx)
	if err != nil {
		return err
	}
	var all []call
	if err := w.record(ctx, t, store, profiled, &all); err != nil {
		return err
	}
	return checkEvents(ctx, store, all)
}

// record benchmarks a store, and appends the calls it made to *all.
func (w commands) record(ctx context.Context, t *trial, store eventStore, profiled *process, all *[]call) error {
	m := func(ctx context.Context, d time.Duration) (sample, error) {
		ctx, cancel := context.WithTimeout(ctx, d+t.patience)
		defer cancel()
		return t.meteredTogether(func() (sample, float64, error) {
			calls, err := w.send(ctx, store, d)
			if err != nil {
				return sample{}, 0, err
			}
			*all = append(*all, calls...)
			return summarize(calls, rowNamed(t.row).unit == replyTime), float64(len(calls)), nil
		})
	}
	if _, err := m(ctx, 0); err != nil { // run once first, so that startup doesn't use up the warm-up time
		return err
	}
	return t.warmAndRecord(ctx, profiled, m)
}

// send has each caller send commands for the duration d. Every caller sends at least one.
func (w commands) send(ctx context.Context, store eventStore, d time.Duration) ([]call, error) {
	group, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	calls := make([][]call, w.callers)
	for n := range calls {
		group.Go(func() (err error) {
			for c := (call{}); err == nil && c.ended <= d; calls[n] = append(calls[n], c) {
				c.key = "account-" + strconv.Itoa(mathrand.IntN(w.keys))
				c.id = rand.Text()
				c.amount = 1 + mathrand.Int64N(1000)
				c.began = time.Since(start)
				c.version, err = store.deposit(ctx, c.key, c.id, deposit{c.amount})
				c.ended = time.Since(start)
			}
			return err
		})
	}
	err := group.Wait()
	return slices.Concat(calls...), err
}

// summarize returns the median latency, or the commands per second.
func summarize(calls []call, latency bool) sample {
	var took time.Duration
	for _, c := range calls {
		took = max(took, c.ended)
	}
	var quarters [4][]float64
	for _, c := range calls {
		q := &quarters[4*c.ended/(took+1)]
		*q = append(*q, float64(c.ended-c.began)/1e6)
	}
	var medians, rates []float64
	for _, latencies := range quarters {
		rates = append(rates, float64(4*len(latencies))/took.Seconds())
		if len(latencies) > 0 {
			medians = append(medians, quantile(latencies, 0.5))
		}
	}
	latencies := slices.Concat(quarters[:]...)
	if latency {
		s := spread(quantile(latencies, 0.5), medians, took)
		s.P99 = quantile(latencies, 0.99)
		return s
	}
	s := spread(float64(len(calls))/took.Seconds(), rates, took)
	s.Note = fmt.Sprintf("median %s ms", number(quantile(latencies, 0.5)))
	return s
}

// checkEvents checks that repeating a command has no effect, that the stored events match the replies, that versions
// have no gaps, and that a balance equals the sum of its events.
func checkEvents(ctx context.Context, store eventStore, calls []call) error {
	first := calls[0]
	if version, err := store.deposit(ctx, first.key, first.id, deposit{first.amount}); err != nil || version != first.version {
		return errors.Join(err, fmt.Errorf("%w: a repeated command got version %d instead of %d", errWrongOutput, version, first.version))
	}
	missing := make(map[storedDeposit]bool, len(calls))
	for _, c := range calls {
		missing[c.storedDeposit] = true
	}
	var wrong error
	versions, balances := map[string]int64{}, map[string]int64{}
	err := store.events(ctx, func(e storedDeposit) {
		versions[e.key]++
		if wrong == nil && (!missing[e] || e.version != versions[e.key]) {
			wrong = fmt.Errorf("%w: unexpected event %+v", errWrongOutput, e)
		}
		balances[e.key] += e.amount
		delete(missing, e)
	})
	if err != nil || wrong != nil {
		return errors.Join(err, wrong)
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: %d acknowledged commands have no event", errWrongOutput, len(missing))
	}
	balance, err := store.balance(ctx, first.key)
	if err == nil && balance != balances[first.key] {
		err = fmt.Errorf("%w: %s has the balance %d instead of %d", errWrongOutput, first.key, balance, balances[first.key])
	}
	return err
}
