//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
)

// config is for the commands that an operator would run.
func (w *world) config() stream.Config {
	return stream.Config{AppID: appID, Bootstrap: []string{w.broker.Addr()}}
}

// command returns the command of the current version of the app, with its state on a disk.
func (w *world) command(disk string, more ...string) *exec.Cmd {
	args := []string{"app", "--broker", w.broker.Addr(), "--shared", w.dir, "--state", filepath.Join(disk, "state"), "--target", w.server.URL}
	return exec.Command(w.self, append(append(args, fmt.Sprint("--longer=", w.longer)), more...)...)
}

func (w *world) startApp() error {
	for _, p := range w.processes {
		if err := p.Start(); err != nil {
			return err
		}
	}
	return nil
}

// stopApp stops all processes, and waits until the group has noticed that.
func (w *world) stopApp(ctx context.Context) error {
	for _, p := range w.processes {
		if status, err := p.Stop(); status != 0 || err != nil {
			return errors.Join(fmt.Errorf("%s has not stopped cleanly: %s", p.Name, p.LastWords()), err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, w.patience)
	defer cancel()
	for { // a process that was killed before is a member until its session ends
		if group, err := w.client.DescribeGroup(ctx, appID); err != nil || len(group.Members) == 0 {
			return err
		}
		if err := w.wait(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("the group keeps members after the stop: %w", err)
		}
	}
}

// deploy replaces the app by its other version, under load. The longer version must drain before it is replaced.
func (w *world) deploy(ctx context.Context) error {
	if err := w.stopApp(ctx); err != nil {
		return err
	}
	if w.longer {
		w.say("the app drains, and its shorter version is deployed")
		if err := w.drain(); err != nil {
			return err
		}
	} else {
		w.say("the longer version of the app is deployed")
	}
	w.longer = !w.longer
	return w.startApp()
}

func (w *world) drain() error {
	p := procs.Process{Name: "drain", Log: filepath.Join(w.dir, "drain.log"), Command: func() *exec.Cmd { return w.command(w.processes[0].disk, "--drain") }}
	if err := p.Start(); err != nil {
		return err
	}
	defer p.Kill()
	select {
	case <-p.Ended():
	case <-time.After(w.patience):
		return fmt.Errorf("the drain has not ended within %v: %s", w.patience, p.LastWords())
	}
	if !p.State().Success() {
		return fmt.Errorf("the drain ended with %v: %s", p.State(), p.LastWords())
	}
	return nil
}

// reset resets the app to a time. The app then writes its results again, so reset first compares those up to now, and starts a
// new comparison. The app must read the visits from that time on, and the inputs of its state from their start.
func (w *world) reset(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	want, err := w.awaitResults(ctx)
	if err != nil {
		return err
	}
	if err := w.stopApp(ctx); err != nil {
		return err
	}
	if _, err := w.follow(ctx); err != nil {
		return err
	}
	if wrong := w.got.differences(want); len(wrong) > 0 {
		return fmt.Errorf("the output was right, but has changed until the stop:\n  %s", strings.Join(wrong, "\n  "))
	}
	to := w.begin.Add(time.Duration(w.random.Float64() * float64(time.Since(w.begin))))
	w.say("%d results are right, and the app is reset to %.1fs", len(want), to.Sub(w.begin).Seconds())
	if _, err := admin.Reset(ctx, w.config(), admin.ResetOptions{Time: to}); err != nil {
		return err
	}
	if _, err := w.redrive(ctx, admin.RedriveOptions{Discard: true}); err != nil { // the app reads their records again
		return err
	}
	w.got, w.returned, w.resetTo = results{}, nil, to.UnixMilli()
	if err := errors.Join(os.RemoveAll(filepath.Join(w.dir, "lost")), w.becomePicky(), w.startApp()); err != nil {
		return err
	}
	return w.drained(ctx, "customers") // a drain would join orders with the table as it is
}
