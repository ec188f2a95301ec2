package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestReplacingTheLastMemberSkipsTheInitialDelay(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Set("group.initial.rebalance.delay.ms", "600000"))
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	dies := client.ErrClosed // ends Run after the first assignment
	former := "unknown"
	// The rebalance timeout limits the initial delay, so only the first member can outlast it.
	for _, timeout := range []time.Duration{time.Second, 10 * time.Minute} {
		err := c.NewGroup(client.GroupConfig{
			Group: "g", Protocol: "p", SessionTimeout: 10 * time.Minute, RebalanceTimeout: timeout,
			Joining: func(ctx context.Context, member string) {
				if removed, err := c.RemoveMember(ctx, "g", former, "test"); err != nil || (removed && former == "unknown") {
					t.Errorf("RemoveMember(%q) = %v, %v", former, removed, err)
				}
				former = member
			},
			UserData: func() []byte { return nil },
			Assign:   func(context.Context, []client.Member) ([]client.Assignment, error) { return nil, nil },
			Assigned: func([]byte) (bool, error) { return false, dies },
			Lost:     func(error) {},
		}).Run(ctx)
		if !errors.Is(err, dies) {
			t.Fatal(err)
		}
	}
}

// A static member stays in the group while it misses a rebalance, in which others can get its partitions.
func TestStaticMemberThatMissesARebalanceLosesItsPartitions(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	start := func(instance string, beforeJoin func()) (next func() string) {
		c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		var joins byte // user data changes with what the member owns
		events := make(chan string, 1000)
		g := c.NewGroup(client.GroupConfig{
			Group: "g", InstanceID: instance, Protocol: "p", SessionTimeout: 10 * time.Minute, RebalanceTimeout: 500 * time.Millisecond,
			UserData: func() []byte { beforeJoin(); joins++; return []byte{joins} },
			Assign:   func(context.Context, []client.Member) ([]client.Assignment, error) { return nil, nil },
			Assigned: func([]byte) (bool, error) { events <- "assigned"; return false, nil },
			Lost:     func(error) { events <- "lost" },
		})
		running.Go(func() { _ = g.Run(ctx) }) // it ends with ctx
		return func() string {
			select {
			case event := <-events:
				return event
			case <-ctx.Done():
				return "nothing"
			}
		}
	}
	var away sync.Mutex // the first member cannot join while it is locked
	first := start("first", func() { away.Lock(); defer away.Unlock() })
	got := []string{first()}
	away.Lock()
	got = append(got, start("second", func() {})())
	away.Unlock()
	got = append(got, first(), first())
	if want := []string{"assigned", "assigned", "lost", "assigned"}; !slices.Equal(got, want) {
		t.Errorf("the members got %q, want %q", got, want)
	}
}

func TestLeaderKeepsItsSessionWhileItAssigns(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.Set("group.min.session.timeout.ms", "100"))
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	const session = 3 * time.Second
	assigned := client.ErrClosed // Run would retry other errors
	err = c.NewGroup(client.GroupConfig{
		Group: "g", Protocol: "p", SessionTimeout: session,
		UserData: func() []byte { return nil },
		Assign: func(context.Context, []client.Member) ([]client.Assignment, error) {
			began := time.Now()
			await.True(t, "a silent session would have expired", func() bool { return time.Since(began) > 2*session })
			return nil, nil
		},
		Assigned: func([]byte) (bool, error) { return false, assigned },
		Lost:     cancel,
	}).Run(ctx)
	if !errors.Is(err, assigned) {
		t.Fatal(err, context.Cause(ctx))
	}
}

func TestMemberThatOverfillsTheGroupFailsAlone(t *testing.T) {
	t.Parallel()
	group := uniqueName("group")
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var assignments atomic.Int64
	newMember := func() *client.Group {
		return connect(t, nil).NewGroup(client.GroupConfig{
			Group: group, Protocol: "p",
			UserData: func() []byte { return make([]byte, 600_000) },
			Assign:   func(context.Context, []client.Member) ([]client.Assignment, error) { return nil, nil },
			Assigned: func([]byte) (bool, error) { assignments.Add(1); return false, nil },
			Lost:     func(err error) { t.Errorf("a member was removed: %v", err) },
		})
	}
	first := newMember()
	running.Go(func() {
		err := first.Run(ctx)
		if ctx.Err() == nil {
			t.Errorf("the first member failed: %v", err)
		}
	})
	await.True(t, "the first assignment", func() bool { return assignments.Load() == 1 })

	second := newMember()
	if err := second.Run(ctx); !strings.Contains(err.Error(), "run fewer processes") {
		t.Fatalf("the second member ended with: %v", err)
	}
	if err := second.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	await.True(t, "another assignment", func() bool { return assignments.Load() == 2 })
}
