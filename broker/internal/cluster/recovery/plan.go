package recovery

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Survivor is the quorum directory of a stopped node.
type Survivor struct {
	FS  vfs.FS
	Dir string
	*quorum.Salvaged
}

// Read reads a quorum directory. The node must stay stopped until the plan has been applied.
func Read(env storage.Env, dir string) (Survivor, error) {
	salvaged, err := quorum.Salvage(env, dir)
	return Survivor{FS: env.FS, Dir: dir, Salvaged: salvaged}, err
}

// Plan is a recovery that hasn't changed anything yet.
type Plan struct {
	survivors []Survivor      // sorted by node
	best      Survivor        // has the most complete log
	image     *metadata.Image // the metadata at the end of best's log
	seed      quorum.Seed
}

// NewPlan plans a recovery. It ignores nodes that have never received any metadata, such as a replacement that has
// been waiting for the quorum, because they will join by themselves.
func NewPlan(survivors []Survivor, now time.Time) (*Plan, error) {
	survivors = slices.DeleteFunc(slices.Clone(survivors), func(s Survivor) bool { return s.End == 0 })
	slices.SortFunc(survivors, func(a, b Survivor) int { return int(a.Replica.Node - b.Replica.Node) })
	if err := checkSurvivors(survivors); err != nil {
		return nil, err
	}
	best := slices.MaxFunc(survivors, func(a, b Survivor) int { return a.Compare(&b.Log) })
	image, err := replay(best.Salvaged)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", best.Dir, err)
	}
	p := &Plan{survivors: survivors, best: best, image: image, seed: quorum.Seed{Origin: best.Log}}
	if err := p.startGeneration(now); err != nil {
		return nil, err
	}
	p.chooseMembers()
	return p, nil
}

// checkSurvivors checks that the sorted survivors are different nodes of one cluster.
func checkSurvivors(survivors []Survivor) error {
	if len(survivors) == 0 {
		return errors.New("none of these directories has any metadata: name the data directory of a node that has kept its disk, or an extracted backup")
	}
	for i, s := range survivors[1:] {
		previous := survivors[i]
		if s.Cluster != previous.Cluster {
			return fmt.Errorf("%s belongs to cluster %s, but %s to cluster %s: name only nodes of one cluster", previous.Dir, previous.Cluster, s.Dir, s.Cluster)
		}
		if s.Replica.Node == previous.Replica.Node {
			return fmt.Errorf("%s and %s both belong to node %d: name only the directory that you will start it with", previous.Dir, s.Dir, s.Replica.Node)
		}
	}
	return nil
}

// replay returns the metadata at the end of a log.
func replay(log *quorum.Salvaged) (image *metadata.Image, err error) {
	image = metadata.Empty()
	if len(log.Snapshot) > 0 {
		if image, err = metadata.DecodeImage(log.Snapshot); err != nil {
			return nil, err
		}
	}
	for _, e := range log.Entries {
		changes, err := metadata.Decode(e.Value)
		if err != nil {
			return nil, fmt.Errorf("metadata entry at offset %d: %w", e.Offset, err)
		}
		if image, _, err = image.Apply(e.Offset, e.Epoch, changes); err != nil {
			return nil, err
		}
	}
	if image.ClusterID() == "" {
		return nil, errors.Join(errors.New("the metadata log has no readable entries: name another node's data directory, or an extracted backup"), log.Defect)
	}
	return image, nil
}

// chooseMembers gives each survivor its previous role, and each lost voter a vacant seat.
func (p *Plan) chooseMembers() {
	var voters []int32
	for _, seat := range p.best.Seats {
		if p.survives(seat.Node) {
			voters = append(voters, seat.Node)
		} else {
			p.seed.VacantSeats = append(p.seed.VacantSeats, seat.Node)
		}
	}
	if len(voters) == 0 { // only observers have survived, and one of them has to lead
		voters = []int32{p.best.Replica.Node}
	}
	for _, s := range p.survivors {
		if slices.Contains(voters, s.Replica.Node) {
			p.seed.Voters = append(p.seed.Voters, s.Replica)
		} else {
			p.seed.Learners = append(p.seed.Learners, s.Replica)
		}
	}
}

func (p *Plan) survives(node int32) bool {
	return slices.ContainsFunc(p.survivors, func(s Survivor) bool { return s.Replica.Node == node })
}

// keptItsLogs reports whether a broker survives with the directory that the metadata describes. A replacement disk may
// have received metadata without having registered yet, and then it has none of its predecessor's records.
func (p *Plan) keptItsLogs(node int32) bool {
	if b, registered := p.image.Broker(node); registered {
		if directory, known := quorum.DirectoryOf(b.Directory); known {
			return slices.ContainsFunc(p.survivors, func(s Survivor) bool { return s.Replica == quorum.Replica{Node: node, Directory: directory} })
		}
	}
	return p.survives(node)
}

// MajoritySurvives reports whether enough voters are intact to elect a controller without any recovery.
func (p *Plan) MajoritySurvives() bool {
	voters := slices.DeleteFunc(slices.Clone(p.best.Seats), quorum.Replica.Vacant)
	intact := 0
	for _, s := range p.survivors {
		missedRecovery := s.LastEpoch < p.image.Generation().FirstEpoch
		if s.Defect == nil && !missedRecovery && slices.Contains(voters, s.Replica) {
			intact++
		}
	}
	return 2*intact > len(voters)
}

// Brokers returns the registered brokers, including the lost ones.
func (p *Plan) Brokers() []metadata.Broker { return p.image.Brokers() }

// Apply replaces the metadata log of every survivor. If it fails halfway, make a new plan for the same survivors.
func (p *Plan) Apply() error {
	for _, s := range p.survivors {
		if err := p.seed.Install(s.FS, s.Dir); err != nil {
			return fmt.Errorf("%s: %w", s.Dir, err)
		}
	}
	return nil
}
