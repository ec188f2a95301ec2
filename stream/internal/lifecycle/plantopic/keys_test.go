package plantopic_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

func TestKeyNotesKeepOnlyTheLatestCheckedOffsets(t *testing.T) {
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.CreateTopics(t.Context(), plantopic.Describe("app", 1)); err != nil {
		t.Fatal(err)
	}
	stored := plantopic.NewKeyNotes(c, "app")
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
