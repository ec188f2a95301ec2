package quorum

import (
	"bytes"
	"path"
	"slices"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

func salvage(t *testing.T, n *testNode) *Salvaged {
	t.Helper()
	cfg := testConfig(n.disk, n.id, nil)
	if err := writeFormation(n.disk, cfg.Dir, &formationRecord{Node: n.id, Directory: n.directory}); err != nil {
		t.Fatal(err)
	}
	s, err := Salvage(storage.Env{FS: n.disk, Now: cfg.Now}, cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSalvageKeepsTheEntriesBeforeDamage(t *testing.T) {
	c := newCluster(t, 1, 3)
	for _, value := range []string{"first", "second", "third", "fourth"} {
		c.commit(value)
	}
	c.caughtUp("fourth")
	c.kill(1)
	n := c.node(1)
	dir := path.Join(testConfig(n.disk, 1, nil).Dir, logName)
	const segment = "00000000000000000001.log"
	data, err := vfs.ReadFile(n.disk, path.Join(dir, segment))
	if err != nil {
		t.Fatal(err)
	}
	if err := vfs.ReplaceFile(n.disk, dir, segment, bytes.Replace(data, []byte("third"), []byte("thirt"), 1)); err != nil {
		t.Fatal(err)
	}
	s := salvage(t, n)
	if s.Defect == nil || len(s.Entries) != 2 || string(s.Entries[1].Value) != "second" {
		t.Errorf("salvaged %v, with the defect %v", s.Entries, s.Defect)
	}
}

func TestVacantSeatsAreFilledOrRemoved(t *testing.T) {
	c := newCluster(t, 1, 3)
	c.commit("first")
	c.caughtUp("first")
	seed := Seed{Snapshot: c.node(1).machine.Snapshot(), End: 1000, Epoch: 1000, Voters: []Replica{c.replica(1)}, VacantSeats: []int32{2, 3}}
	for id := int32(1); id <= 3; id++ {
		c.kill(id)
	}
	if err := seed.Install(c.node(1).disk, testConfig(c.node(1).disk, 1, nil).Dir); err != nil {
		t.Fatal(err)
	}
	c.open(1)
	c.commit("alone")
	c.leader().RemoveVoter(c.leader().Status().Voters[2].Replica, func(error) {})
	for id, want := range map[int32]bool{2: true, 3: false} {
		c.wipe(id)
		c.admit(id, false)
		if votes := c.regains(id, anyReplica); votes != want {
			t.Errorf("node %d votes: %v", id, votes)
		}
	}
	c.caughtUp("first")
	c.kill(1)
	if seats := salvage(t, c.node(1)).Seats; !slices.Equal(seats, []Replica{c.replica(1), c.replica(2)}) {
		t.Errorf("seats %v", seats)
	}
}
