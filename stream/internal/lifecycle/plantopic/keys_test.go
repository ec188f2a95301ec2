package plantopic_test

import (
	"context"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// withPlanTopic returns a client of a cluster that has the plan topic of "app".
func withPlanTopic(t *testing.T) *client.Client {
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := c.CreateTopics(t.Context(), plantopic.Describe("app", 1)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestKeyNoteIsWrittenAgainAfterAFailure(t *testing.T) {
	c := withPlanTopic(t)
	stored := plantopic.NewKeyNotes(c, "app")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	note := keys.Note{Input: keys.Input{Topic: "rows", Partitions: 2}, Heartbeats: []uint64{7}}
	if err := stored.Append(ended, []keys.Note{note}, time.Now()); err == nil || len(stored.Notes()) != 1 {
		t.Fatalf("the error is %v, and the notes are %+v", err, stored.Notes())
	}
	for range 2 {
		if err := stored.Append(t.Context(), nil, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	other := plantopic.NewKeyNotes(c, "app")
	if err := other.CatchUp(t.Context()); err != nil || len(other.Notes()) != 1 || len(stored.Notes()) != 1 {
		t.Errorf("the writer has %+v, and another reader has %+v with error %v", stored.Notes(), other.Notes(), err)
	}
}

func TestKeyNotesKeepOnlyTheLatestCheckedOffsets(t *testing.T) {
	stored := plantopic.NewKeyNotes(withPlanTopic(t), "app")
	for next := range int64(3) {
		note := keys.Note{Input: keys.Input{Topic: "rows", Partitions: 2}, Checked: &keys.Checked{Offsets: []int64{next, next}}}
		if err := stored.Append(t.Context(), []keys.Note{note}, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	if notes := stored.Notes(); len(notes) != 1 || notes[0].Checked.Offsets[0] != 2 {
		t.Errorf("the notes are %+v", notes)
	}
}
