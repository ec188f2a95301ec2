package query

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
)

// describedGroup returns a stable group whose nth member runs partition n, and answers queries at HOST:n.
func describedGroup(host string, size int) *client.GroupDescription {
	group := &client.GroupDescription{State: "Stable"}
	for i := range size {
		group.Members = append(group.Members, client.GroupMember{
			Joined:   assign.AppendMember(nil, assign.Member{Process: fmt.Sprint(i), Address: fmt.Sprint(host, ":", i)}),
			Assigned: assign.AppendTold(nil, assign.Told{Tasks: []plan.TaskID{{Partition: int32(i)}}}),
		})
	}
	return group
}

func wantOwner(t *testing.T, d *directory, want string) {
	t.Helper()
	if got := d.get(t.Context()).ownerOf(plan.TaskID{Partition: 1}).Address; got != want {
		t.Errorf("the owner is at %q, want %q", got, want)
	}
}

func TestQueriesShareOneLookupPerAssignment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lookups := 0
		d := newDirectory(func(context.Context) (*client.GroupDescription, error) {
			lookups++
			time.Sleep(time.Millisecond)
			return describedGroup(fmt.Sprint("lookup", lookups), 2), nil
		})
		defer d.close()
		for _, want := range []string{"lookup1:1", "lookup2:1"} {
			var queries sync.WaitGroup
			for i := range 20 {
				queries.Go(func() {
					time.Sleep(time.Duration(i*i*i) * 100 * time.Microsecond)
					wantOwner(t, d, want)
				})
			}
			queries.Wait()
			d.expire()
			d.expire()
		}
	})
}

func TestFailingQueriesCostTheSameInAnyGroup(t *testing.T) {
	for _, size := range []int{10, 100, 500} {
		synctest.Test(t, func(t *testing.T) {
			described := 0
			d := newDirectory(func(context.Context) (*client.GroupDescription, error) {
				described += size
				return describedGroup("host", size), nil
			})
			defer d.close()
			for range 1000 {
				d.doubt()
				d.get(t.Context())
				time.Sleep(10 * time.Millisecond)
			}
			if described != 1000 {
				t.Errorf("in ten seconds, one of %d members has fetched %d descriptions of a member, want 1000", size, described)
			}
		})
	}
}

func TestOwnersOutlastRebalancesAndOutages(t *testing.T) {
	for name, fail := range map[string]func(context.Context) (*client.GroupDescription, error){
		"rebalance": func(context.Context) (*client.GroupDescription, error) {
			return &client.GroupDescription{State: "PreparingRebalance"}, nil
		},
		"error": func(context.Context) (*client.GroupDescription, error) { return nil, errors.New("refused") },
		"silence": func(ctx context.Context) (*client.GroupDescription, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDirectory(func(context.Context) (*client.GroupDescription, error) { return describedGroup("host", 2), nil })
				defer d.close()
				wantOwner(t, d, "host:1")
				d.describe = fail
				d.expire()
				began := time.Now()
				for range 10 {
					wantOwner(t, d, "host:1")
				}
				if waited := time.Since(began); waited > lookupWait || d.get(t.Context()).isCurrent {
					t.Errorf("the queries have waited for %v, and the roster is %+v", waited, d.get(t.Context()))
				}
			})
		})
	}
}

func TestLookupFromBeforeAnAssignmentIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d *directory
		hosts := []string{"old", "new"}
		d = newDirectory(func(context.Context) (*client.GroupDescription, error) {
			host := hosts[0]
			hosts = hosts[1:]
			if host == "old" {
				d.expire()
			}
			return describedGroup(host, 2), nil
		})
		defer d.close()
		d.get(t.Context())
		wantOwner(t, d, "new:1")
	})
}
