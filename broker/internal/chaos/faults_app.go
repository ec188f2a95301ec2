//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/leatlog/leat/internal/testenv/procs"
)

// processorFaults affect the processes of the stream app.
var processorFaults = []fault{
	{name: "kill a processor", app: true, inject: func(c *cluster, random *rand.Rand) error {
		return restart(anyProcessor(c, random).Process, random, 0, 5000) // may or may not exceed the 3 s session timeout
	}},
	{name: "processor wakes as a zombie", app: true, inject: func(c *cluster, random *rand.Rand) error {
		p := anyProcessor(c, random)
		p.Signal(syscall.SIGSTOP)
		defer p.Signal(syscall.SIGCONT)
		if _, err := await(healing, func(ctx context.Context) error {
			member, err := c.memberOf(ctx, p)
			if err == nil && member != "" {
				err = fmt.Errorf("%s is still a member", p.Name)
			}
			return err
		}); err != nil {
			return err
		}
		rest(random, 1000, 4000) // together with the wait above, this exceeds the 4 s transaction timeout
		return nil
	}},
	{name: "processor's id is taken", app: true, inject: takeID},
	{name: "cut off a processor", app: true, inject: func(c *cluster, random *rand.Rand) error {
		p := anyProcessor(c, random)
		var links []link
		for _, n := range c.nodes {
			links = append(links, link{p.member, n.id}, link{n.id, p.member})
		}
		return c.network.cutFor(random, links...)
	}},
	{name: "processor loses its state", app: true, inject: func(c *cluster, random *rand.Rand) error {
		p := anyProcessor(c, random)
		p.Kill()
		if err := os.RemoveAll(p.state()); err != nil {
			return err
		}
		return p.Start()
	}},
	{name: "processor's state is damaged", app: true, inject: damageState},
	{name: "storm of processors", app: true, inject: storm},
}

func anyProcessor(c *cluster, random *rand.Rand) *processor {
	return c.processors[random.IntN(len(c.processors))]
}

// damageState kills a processor, damages one file in each of its stores, and starts it again.
func damageState(c *cluster, random *rand.Rand) error {
	p := anyProcessor(c, random)
	p.Kill()
	checkpoints, err := filepath.Glob(filepath.Join(p.state(), "*", "*", "checkpoint"))
	if err != nil {
		return err
	}
	for _, checkpoint := range checkpoints {
		var files []string // the checkpoint, the saved write buffer, and the files of Badger
		err := filepath.WalkDir(filepath.Dir(checkpoint), func(file string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				files = append(files, file)
			}
			return err
		})
		if err != nil {
			return err
		}
		how := []func(string, *rand.Rand) error{flipBit, tearTail, func(file string, _ *rand.Rand) error { return os.Remove(file) }}[random.IntN(3)]
		if err := how(files[random.IntN(len(files))], random); err != nil {
			return err
		}
	}
	return p.Start()
}

// takeID suspends a processor and starts a replacement with the same instance ID. When the original wakes up, it must
// notice that it was replaced and exit.
func takeID(c *cluster, random *rand.Rand) error {
	p := anyProcessor(c, random)
	var before string
	if _, err := await(healing, func(ctx context.Context) (err error) {
		if before, err = c.memberOf(ctx, p); err == nil && before == "" {
			err = fmt.Errorf("%s is not a member of the app", p.Name)
		}
		return err
	}); err != nil {
		return err
	}
	p.Signal(syscall.SIGSTOP)
	defer p.Signal(syscall.SIGCONT)
	heir := c.process(p.Name+"-heir", stormNamespace, c.app, "--brokers", strings.Join(c.addresses(), ","), "--instance", p.Name)
	if err := heir.Start(); err != nil {
		return err
	}
	defer heir.Kill()
	if _, err := await(healing, func(ctx context.Context) error {
		if heir.Died() { // the replacement couldn't reach the cluster, so restart it
			return errors.Join(heir.Start(), fmt.Errorf("%s was started again", heir.Name))
		}
		now, err := c.memberOf(ctx, p)
		if err == nil && (now == before || now == "") {
			err = fmt.Errorf("%s has not joined in its place", heir.Name)
		}
		return err
	}); err != nil {
		return err
	}
	rest(random, 0, 2000)
	p.Signal(syscall.SIGCONT)
	// If the original was about to join when it was suspended, it takes its ID back, and the replacement exits instead.
	select {
	case <-p.Ended():
	case <-heir.Ended():
		return nil
	case <-time.After(healing):
		return fmt.Errorf("%s and %s have the same id, and both continue", p.Name, heir.Name)
	}
	if _, err := heir.Stop(); err != nil {
		return err
	}
	p.Kill() // the process has already exited; this only marks it as stopped
	return p.Start()
}

// storm starts and stops extra processors several times per second. Some leave the group cleanly, and others are
// killed.
func storm(c *cluster, random *rand.Rand) error {
	var running, leaving []*procs.Process
	defer func() {
		for _, p := range append(running, leaving...) {
			p.Kill()
		}
	}()
	for end, i := time.Now().Add(4*time.Second), 0; time.Now().Before(end); i++ {
		if n := len(running); n < 4 && (n == 0 || random.IntN(2) == 0) {
			// These are not static members, and keep their stores in memory.
			p := c.process(fmt.Sprint("storm-", i), stormNamespace, c.app, "--brokers", strings.Join(c.addresses(), ","))
			if err := p.Start(); err != nil {
				return err
			}
			running = append(running, p)
		} else {
			at := random.IntN(n)
			p := running[at]
			running = slices.Delete(running, at, at+1)
			if random.IntN(4) == 0 {
				p.Kill()
			} else {
				p.Signal(syscall.SIGTERM)
				leaving = append(leaving, p)
			}
		}
		rest(random, 100, 300)
	}
	for _, p := range append(running, leaving...) {
		if _, err := p.Stop(); err != nil {
			return err
		}
	}
	return nil
}
