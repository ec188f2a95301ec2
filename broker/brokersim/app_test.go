package brokersim

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// wrongApp is an app that needs a while to become idle after healing, and whose check then fails.
type wrongApp struct {
	noApp
	c    *Cluster
	idle bool
}

func (a *wrongApp) Start() {
	s := a.c.Scheduler()
	a.c.Go(func() {
		for !a.c.Healed() {
			s.Sleep(100 * time.Millisecond)
		}
		s.Sleep(healTime / 2)
		a.idle = true
	})
}

func (a *wrongApp) WaitsFor() string {
	if !a.idle {
		return "it is still working"
	}
	return ""
}

func (a *wrongApp) Check() { a.c.Fail("wrong results, idle: %v", a.idle) }

func TestAppFailsTheRun(t *testing.T) {
	for want, newApp := range map[string]func(*Cluster) (App, error){
		"wrong results, idle: true": func(c *Cluster) (App, error) { return &wrongApp{c: c}, nil },
		"invalid topology":          func(*Cluster) (App, error) { return nil, errors.New("invalid topology") },
	} {
		got := Run(Config{Seed: 1, Duration: time.Second, NewApp: newApp, OnlyApp: true}).Violations
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got the violations %q, want only one about %q", got, want)
		}
	}
}
