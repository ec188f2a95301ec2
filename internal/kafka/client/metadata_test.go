package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
)

// A broker with outdated metadata still returns a topic that was deleted and created again.
func TestMetadataOfAFormerTopicIsOutdated(t *testing.T) {
	var m metadataCache
	told := func(id byte) map[string]*Topic {
		return map[string]*Topic{"t": {Name: "t", ID: [16]byte{id}}}
	}
	for _, step := range []struct {
		id       byte // 0: the topic is not there
		outdated bool
	}{{1, false}, {1, false}, {0, false}, {2, false}, {1, true}, {2, false}, {3, false}, {1, true}, {2, true}, {3, false}} {
		topics := told(step.id)
		if step.id == 0 {
			topics = nil
		}
		if got := m.outdated(topics) != ""; got != step.outdated {
			t.Errorf("id %d is outdated: %v", step.id, got)
		}
		if !step.outdated {
			m.store([]string{"t"}, topics, nil)
		}
	}
}

func TestCallersShareTheNextLookup(t *testing.T) {
	for _, callers := range []int{4, 1000} {
		synctest.Test(t, func(t *testing.T) {
			var s sharedLookups
			var all sync.WaitGroup
			requests := 0
			answer := make(chan struct{})
			call := func(ctx context.Context, want byte, wantErr error) {
				all.Go(func() {
					topics, err := s.fresh(ctx, "t", func() (map[string]*Topic, error) {
						requests++
						select {
						case <-answer:
							return map[string]*Topic{"t": {ID: [16]byte{byte(requests)}}}, nil
						case <-ctx.Done():
							return nil, ctx.Err()
						}
					})
					if !errors.Is(err, wantErr) || (err == nil && topics["t"].ID[0] != want) {
						t.Errorf("got %v, %v, want the result of request %d, %v", topics["t"], err, want, wantErr)
					}
				})
				synctest.Wait()
			}
			call(t.Context(), 1, nil)
			impatient, cancel := context.WithCancel(t.Context())
			call(impatient, 0, context.Canceled)
			for range callers {
				call(t.Context(), 3, nil)
			}
			answer <- struct{}{}
			synctest.Wait()
			cancel() // during the second request
			synctest.Wait()
			close(answer)
			all.Wait()
			if requests != 3 || len(s.byName) != 0 {
				t.Errorf("%d callers have sent %d requests, and %d lookups are left", callers, requests, len(s.byName))
			}
		})
	}
}
