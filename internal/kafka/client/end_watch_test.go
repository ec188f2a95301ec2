package client_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// watchNewTopic creates a topic with one partition, and returns a watch whose sessions are open.
func watchNewTopic(t *testing.T, c *client.Client, name string, replicas int16) (*client.EndWatch, client.Standing) {
	t.Helper()
	if err := c.CreateTopics(t.Context(), client.NewTopic{Name: name, Partitions: 1, Replication: replicas}); err != nil {
		t.Fatal(err)
	}
	w := c.NewEndWatch()
	t.Cleanup(w.Close)
	return w, resetWatch(t, c, w, name)
}

func resetWatch(t *testing.T, c *client.Client, w *client.EndWatch, name string) (s client.Standing) {
	t.Helper()
	await.True(t, "sessions with all replicas", func() bool {
		var err error
		s, err = c.Standing(t.Context(), "g", []string{name}, func(string, client.PartitionState) bool { return true })
		if err != nil || s.Topics[name] == nil || w.Reset(s) != nil {
			return false
		}
		_, err = w.Poll(t.Context())
		return err == nil
	})
	return s
}

func TestEndWatch(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c, err := client.New(client.Config{Bootstrap: brokertest.StartCluster(t, 3, brokertest.InMemoryDisk()).Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)

	t.Run("sees each acknowledged record", func(t *testing.T) {
		w, _ := watchNewTopic(t, c, "written", 3)
		written, polls := int64(0), 0
		await.True(t, "three polls in a row", func() bool {
			produceN(t, c, "written", 2)
			written += 2
			if _, err := w.Poll(t.Context()); err != nil { // an overloaded cluster can elect another leader
				resetWatch(t, c, w, "written")
				polls = 0
				return false
			}
			if got := w.Ends()[client.Partition{Topic: "written"}]; got != written {
				t.Fatalf("the end is %d, want %d", got, written)
			}
			polls++
			return polls == 3
		})
	})

	t.Run("notices a partition that is added on another broker", func(t *testing.T) {
		w, s := watchNewTopic(t, c, "grown", 1)
		other := s.Topics["grown"].Partitions[0].Leader%3 + 1
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.Topics = []kmsg.CreatePartitionsRequestTopic{
			{Topic: "grown", Count: 2, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{other}}}},
		}
		await.True(t, "an error about the new partition", func() bool {
			if _, err := req.RequestWith(t.Context(), c); err != nil {
				return false
			}
			_, err := w.Poll(t.Context())
			if err == nil {
				return false
			}
			if strings.Contains(err.Error(), "has more partitions") {
				return true
			}
			// An overloaded cluster can fail in other ways. Start over with the current epoch, but only the first partition.
			current := resetWatch(t, c, w, "grown")
			topic := *current.Topics["grown"]
			topic.Partitions = topic.Partitions[:1]
			current.Topics = map[string]*client.Topic{topic.Name: &topic}
			delete(current.Ends, client.Partition{Topic: "grown", Partition: 1})
			must(t, w.Reset(current))
			return false
		})
	})

	t.Run("lets followers check the leader epoch", func(t *testing.T) {
		w, _ := watchNewTopic(t, c, "elected", 3)
		await.True(t, "a follower's refusal", func() bool {
			s := resetWatch(t, c, w, "elected")
			topic := *s.Topics["elected"]
			state := topic.Partitions[0]
			state.ISR = slices.DeleteFunc(slices.Clone(state.ISR), func(id int32) bool { return id == state.Leader })
			state.Replicas = state.ISR // so that the leader has no chance to object
			state.LeaderEpoch++
			topic.Partitions = []client.PartitionState{state}
			s.Topics = map[string]*client.Topic{topic.Name: &topic}
			if err := w.Reset(s); err != nil {
				t.Fatal(err)
			}
			_, err := w.Poll(t.Context())
			return errors.Is(err, kerr.UnknownLeaderEpoch)
		})
	})
}
