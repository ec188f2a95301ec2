//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/procs"
)

// fault is something that happens during a run.
type fault struct {
	name   string
	inject func(*world, context.Context) error
}

var faults = []fault{
	{"kill", (*world).killOne},
	{"pause", (*world).pauseOne},
	{"partitions", (*world).addPartitions},
	{"recreate", (*world).recreate},
	{"slow", func(w *world, ctx context.Context) error { return w.during(ctx, "slow", "functions are slow") }},
	{"down", func(w *world, ctx context.Context) error { return w.during(ctx, "down", "a service is down") }},
	{"disk", (*world).fillDisk},
	{"deploy", (*world).deploy},
	{"reset", (*world).reset},
	{"redrive", (*world).redriveSome},
}

// load lists the faults of records, which happen all the time.
var load = []string{"hot", "clocks", "bad", "damage"}

func faultNames() []string {
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	return append(names, load...)
}

// inject injects a fault every few seconds.
func (w *world) inject(ctx context.Context, duration time.Duration) error {
	var enabled []fault
	for _, f := range faults {
		if w.has(f.name) && (f.name != "disk" || os.Getuid() == 0) {
			enabled = append(enabled, f)
		}
	}
	if len(enabled) == 0 {
		return w.wait(ctx, duration)
	}
	for _, f := range procs.Schedule(w.random, duration, enabled) {
		if err := w.wait(ctx, time.Duration(500+w.random.IntN(2500))*time.Millisecond); err != nil {
			return err
		}
		if err := f.inject(w, ctx); err != nil {
			return fmt.Errorf("fault %s: %w", f.name, err)
		}
		for _, p := range w.processes {
			if err := p.check(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *world) wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// moment returns a random duration for a fault.
func (w *world) moment() time.Duration {
	return time.Duration(500+w.random.IntN(3500)) * time.Millisecond
}

func (w *world) one() *process { return w.processes[w.random.IntN(len(w.processes))] }

func (w *world) killOne(ctx context.Context) error {
	p, away := w.one(), w.moment()
	w.say("%s is killed, for %v", p.Name, away)
	p.Kill()
	if err := w.wait(ctx, away); err != nil {
		return err
	}
	return p.Start()
}

// pauseOne suspends a process, sometimes for longer than its session.
func (w *world) pauseOne(ctx context.Context) error {
	p, away := w.one(), 2*w.moment()
	w.say("%s is suspended, for %v", p.Name, away)
	p.Signal(syscall.SIGSTOP)
	defer p.Signal(syscall.SIGCONT)
	return w.wait(ctx, away)
}

func (w *world) addPartitions(ctx context.Context) error {
	const most = 8
	partitions, err := w.client.Partitions(ctx, "orders")
	if err != nil || len(partitions) == most {
		return err
	}
	w.say("orders gets partition %d", len(partitions))
	return w.client.AddPartitions(ctx, len(partitions)+1, "orders")
}

// recreate deletes a topic after the app has read it, and creates it again.
func (w *world) recreate(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.drained(ctx, "returns"); err != nil {
		return err
	}
	before, err := w.input(ctx, "returns")
	if err != nil {
		return err
	}
	w.say("returns is deleted and created again, after %d records", len(before))
	w.returned = append(w.returned, before...)
	if err := w.client.DeleteTopics(ctx, "returns"); err != nil {
		return err
	}
	if err := w.wait(ctx, w.moment()/4); err != nil {
		return err
	}
	return w.client.CreateTopics(ctx, client.NewTopic{Name: "returns", Partitions: 2, Replication: 1, Config: own})
}

// during creates a file in the shared directory for a moment.
func (w *world) during(ctx context.Context, name, what string) error {
	lasts := w.moment()
	w.say("%s, for %v", what, lasts)
	file := filepath.Join(w.dir, name)
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		return err
	}
	err := w.wait(ctx, lasts)
	return errors.Join(err, os.Remove(file))
}

// fillDisk fills the disk of a process to the last byte, as another program may.
func (w *world) fillDisk(ctx context.Context) error {
	p, lasts := w.one(), w.moment()
	w.say("the disk of %s is full, for %v", p.Name, lasts)
	free, err := procs.FillDisk(p.disk, 0)
	if err != nil {
		return err
	}
	return errors.Join(w.wait(ctx, lasts), free())
}
