package recovery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

var today = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func replica(node int32) quorum.Replica {
	return quorum.Replica{Node: node, Directory: quorum.Directory(node)}
}

// stoppedNode returns the directory of a node whose log ends at an epoch and an offset. Nodes 1 to 3 are the voters,
// and node 4 observes. The only topic is named after the node, so that tests can tell whose metadata was picked.
func stoppedNode(t *testing.T, node, epoch int32, end int64) Survivor {
	t.Helper()
	topic := metadata.UUID{1}
	image, _, err := metadata.Empty().Apply(end-1, epoch, []metadata.Change{
		&metadata.ClusterChange{ID: "cluster", NextBrokerEpoch: 9},
		&metadata.ProducerIDsChange{Next: 3000},
		(&metadata.Broker{ID: 3, Directory: replica(3).Directory.ID()}).Change(),
		&metadata.TopicChange{Name: fmt.Sprint("from-", node), ID: topic},
		(&metadata.Partition{ID: 0, Replicas: []int32{1, 3, 4}, ISR: []int32{1, 3}, Leader: 1, LeaderEpoch: 70}).Change(topic),
		(&metadata.Partition{ID: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}, Leader: 2}).Change(topic),
		(&metadata.Partition{ID: 2, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1}).Change(topic),
	})
	if err != nil {
		t.Fatal(err)
	}
	disk := vfs.NewMem()
	formation := must(quorum.OpenFormation(quorum.FormationConfig{FS: disk, Dir: "quorum", Self: quorum.Candidate{Node: node},
		NewDirectory: func() (quorum.Directory, error) { return replica(node).Directory, nil }}))
	seed := quorum.Seed{Snapshot: image.Encode(), End: end, Epoch: epoch,
		Voters: []quorum.Replica{replica(1), replica(2), replica(3)}, Learners: []quorum.Replica{replica(4)}}
	if err := errors.Join(formation.See([]quorum.Candidate{{Cluster: "cluster"}}), seed.Install(disk, "quorum")); err != nil {
		t.Fatal(err)
	}
	return started(disk)
}

// started reads a directory as a recovery would find it after the node has run.
func started(disk vfs.FS) Survivor {
	_ = disk.Remove("quorum/before-recovery.json") // an earlier call may have removed it
	_ = disk.SyncDir("quorum")
	return read(disk)
}

func read(disk vfs.FS) Survivor { return must(Read(storage.Env{FS: disk, Now: time.Now}, "quorum")) }

// recovered applies a recovery, and returns the metadata that all survivors must then have on their disks.
func recovered(t *testing.T, now time.Time, survivors ...Survivor) *metadata.Image {
	t.Helper()
	if err := must(NewPlan(survivors, now)).Apply(); err != nil {
		t.Fatal(err)
	}
	first := started(survivors[0].FS)
	for _, s := range survivors {
		if after := started(s.FS); after.Defect != nil || !slices.Equal(after.Snapshot, first.Snapshot) {
			t.Fatalf("node %d differs from the first survivor, or has a defect: %v", s.Replica.Node, after.Defect)
		}
	}
	return must(replay(first.Salvaged))
}

func TestMostCompleteLogIsPicked(t *testing.T) {
	for want, survivors := range map[string][]Survivor{
		"from-4": {stoppedNode(t, 3, 5, 100), stoppedNode(t, 4, 5, 101)},
		"from-3": {stoppedNode(t, 3, 6, 100), stoppedNode(t, 4, 5, 200)}, // node 4 has entries that a later leader replaced
	} {
		if got := recovered(t, today, survivors...).Topics()[0].Name; got != want {
			t.Errorf("picked %s, want %s", got, want)
		}
	}
}

func TestOnlySurvivingReplicasAreCompared(t *testing.T) {
	image := recovered(t, today, stoppedNode(t, 3, 5, 100), stoppedNode(t, 4, 5, 100))
	for i, want := range []string{"[3], doubtful []", "[3], doubtful [3]", "[], doubtful []"} {
		p := image.Topics()[0].Partitions[i]
		if got := fmt.Sprintf("%v, doubtful %v", p.LastKnownELR, p.Doubtful); got != want || p.Leader != -1 || len(p.ISR) > 0 {
			t.Errorf("partition %d is %+v, want no leader and the candidates %s", i, p, want)
		}
	}
}

func TestSeatsAreKept(t *testing.T) {
	for want, survivors := range map[string][]Survivor{
		"voters [3], learners [4], vacant [1 2]":  {stoppedNode(t, 3, 5, 100), stoppedNode(t, 4, 5, 101)},
		"voters [4], learners [], vacant [1 2 3]": {stoppedNode(t, 4, 5, 100)},
	} {
		seed := must(NewPlan(survivors, today)).seed
		if got := fmt.Sprintf("voters %v, learners %v, vacant %v", nodesOf(seed.Voters), nodesOf(seed.Learners), seed.VacantSeats); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestCountersContinueAboveTheLostOnes(t *testing.T) {
	// above checks that an image leaves room for a thousand elections and blocks of producer IDs that it doesn't know of.
	above := func(what string, image, lost *metadata.Image) {
		t.Helper()
		for counter, room := range map[string]int64{
			"leader epochs":          int64(image.Topics()[0].Partitions[0].LeaderEpoch - lost.Topics()[0].Partitions[0].LeaderEpoch),
			"blocks of producer IDs": (image.NextProducerID() - lost.NextProducerID()) / 1000,
			"broker epochs":          image.NextBrokerEpoch() - lost.NextBrokerEpoch(),
			"metadata offsets":       image.Offset() - lost.Offset(),
		} {
			if room < 1000 {
				t.Errorf("%s: only %d %s are skipped", what, room, counter)
			}
		}
	}
	node := stoppedNode(t, 3, 5, 100)
	first := recovered(t, today, node)
	above("first recovery", first, must(replay(node.Salvaged)))
	above("the same backup an hour later", recovered(t, today.Add(time.Hour), stoppedNode(t, 3, 5, 100)), first)
	above("a clock that is behind", recovered(t, time.Unix(0, 0), read(node.FS)), first)
}

func TestInterruptedRecoveryCanBeRepeated(t *testing.T) {
	for failAt := 0; ; failAt++ {
		survivors := []Survivor{stoppedNode(t, 3, 5, 100), stoppedNode(t, 4, 5, 101)}
		failing := slices.Clone(survivors)
		operations := 0
		for i := range failing {
			failing[i].FS = vfs.NewFaulty(failing[i].FS, func(vfs.Operation) error {
				operations++
				if operations > failAt {
					return errors.New("power failure")
				}
				return nil
			})
		}
		if must(NewPlan(failing, today)).Apply() == nil {
			return
		}
		for i, s := range survivors {
			survivors[i] = read(s.FS.(*vfs.Mem).Crash(rand.New(rand.NewPCG(uint64(failAt), 0))))
		}
		topic := recovered(t, today, survivors...).Topics()[0]
		if topic.Name != "from-4" || !slices.Equal(topic.Partitions[0].LastKnownELR, []int32{3}) {
			t.Fatalf("after a failure at operation %d: %+v", failAt, topic)
		}
	}
}

func TestRecoveryCanBeRepeatedWithAForgottenSurvivor(t *testing.T) {
	first := stoppedNode(t, 3, 5, 100)
	if err := must(NewPlan([]Survivor{first}, today)).Apply(); err != nil {
		t.Fatal(err)
	}
	if got := recovered(t, today.Add(time.Minute), read(first.FS), stoppedNode(t, 4, 5, 101)).Topics()[0].Name; got != "from-4" {
		t.Errorf("picked %s, although node 4 has the longer log", got)
	}
}

func TestReplacementDoesNotCountAsItsPredecessor(t *testing.T) {
	replacement := stoppedNode(t, 3, 5, 100)
	replacement.Replica.Directory++
	if report := must(NewPlan([]Survivor{replacement}, today)).Report(); !strings.Contains(report, "no leader:\n    from-3: 0, 1, 2\n") {
		t.Errorf("the report doesn't say that all partitions are lost:\n%s", report)
	}
}

func TestImpossibleRecoveriesAreRefused(t *testing.T) {
	foreign := stoppedNode(t, 4, 5, 100)
	foreign.Cluster = "other"
	for want, survivors := range map[string][]Survivor{
		"only nodes of one cluster": {stoppedNode(t, 3, 5, 100), foreign},
		"both belong to node 3":     {stoppedNode(t, 3, 5, 100), stoppedNode(t, 3, 5, 90)},
		"has any metadata":          {{Salvaged: &quorum.Salvaged{}}},
		"correct the clock":         {stoppedNode(t, 3, 5, 100)},
	} {
		if _, err := NewPlan(survivors, today.AddDate(100, 0, 0)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
