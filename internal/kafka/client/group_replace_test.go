package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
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
				if removed, err := c.RemoveMember(ctx, "g", former, "test"); err != nil || removed && former == "unknown" {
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
