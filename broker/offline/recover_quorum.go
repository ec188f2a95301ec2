package offline

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/olddir"
	"github.com/leatlog/leat/broker/internal/cluster/recovery"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// QuorumRecovery is a plan to form a new metadata quorum after a majority of the voters has been lost for good. It is
// what `leat cluster quorum recover` runs. It is not safe for concurrent use.
type QuorumRecovery struct {
	plan  *recovery.Plan
	locks []io.Closer
}

// PlanQuorumRecovery reads the data directories of all surviving nodes, and picks the most complete metadata. It needs
// only the subdirectory "quorum" of each. For a node on another machine, pass a directory with a copy of that
// subdirectory, and copy it back after [QuorumRecovery.Apply].
//
// It changes no files. It fails if a broker is using one of the directories, or if they aren't different nodes of one
// cluster. No broker can start in them until you call [QuorumRecovery.Close].
func PlanQuorumRecovery(dataDirs ...string) (*QuorumRecovery, error) {
	r := &QuorumRecovery{}
	var survivors []recovery.Survivor
	for _, dir := range dataDirs {
		survivor, err := r.lockAndRead(filepath.Clean(dir))
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		survivors = append(survivors, survivor)
	}
	plan, err := recovery.NewPlan(survivors, time.Now())
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.plan = plan
	return r, nil
}

func (r *QuorumRecovery) lockAndRead(dir string) (recovery.Survivor, error) {
	disk := vfs.OS{}
	// An earlier release's directory is converted only in the preview. The node will convert it at its next start, and
	// report any damage then.
	env := storage.Env{FS: vfs.NewPreview(disk), Now: time.Now, Logger: zerolog.Nop()}
	if _, err := olddir.Convert(env, dir); err != nil {
		return recovery.Survivor{}, err
	}
	// Locking creates a file, so don't lock a directory that no broker has used.
	if storage.WasOpened(disk, dir) {
		lock, err := storage.Lock(disk, dir)
		if errors.Is(err, vfs.ErrLocked) {
			return recovery.Survivor{}, fmt.Errorf("%s is in use: stop all nodes first, and name each directory once", dir)
		}
		if err != nil {
			return recovery.Survivor{}, err
		}
		r.locks = append(r.locks, lock)
	}
	quorumDir := datadir.Quorum(dir)
	survivor, err := recovery.Read(env, quorumDir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("there is no metadata in %s: name the --data-dir of each surviving node, and leave out empty disks", quorumDir)
	}
	if err != nil {
		return survivor, err
	}
	survivor.FS = disk // where the plan will be applied
	if _, err := disk.Stat(quorumDir + datadir.OutdatedSuffix); err == nil && survivor.End == 0 {
		return survivor, fmt.Errorf("a start with --rejoin has set this node's metadata aside: move %s away, and rename %s to take its place",
			quorumDir, quorumDir+datadir.OutdatedSuffix)
	}
	return survivor, nil
}

// Report describes the survivors, the new quorum and what may have been lost, as text for the operator.
func (r *QuorumRecovery) Report() string { return r.plan.Report() }

// Check returns an error if the old quorum may not be lost after all: a majority of its voters is among the survivors,
// or something accepts connections at a broker's last known address. It takes up to two seconds.
func (r *QuorumRecovery) Check() error {
	if r.plan.MajoritySurvives() {
		return errors.New("a majority of the voters is intact, so the quorum isn't lost: start these nodes instead. If they run but elect no controller, use --force")
	}
	brokers := r.plan.Brokers()
	running := make([]error, len(brokers))
	var probes sync.WaitGroup
	for i := range brokers {
		probes.Go(func() { running[i] = checkStopped(&brokers[i]) })
	}
	probes.Wait()
	return errors.Join(running...)
}

func checkStopped(b *metadata.Broker) error {
	listener, ok := b.Listener(node.InterNode)
	if !ok {
		return nil
	}
	address := net.JoinHostPort(listener.Host, strconv.Itoa(int(listener.Port)))
	conn, err := net.DialTimeout("tcp", address, 2*time.Second)
	if err != nil {
		return nil
	}
	defer conn.Close()
	return fmt.Errorf("node %d seems to be running at %s: stop it, and name its data directory too if it has kept its disk. "+
		"If another program has that address now, use --force", b.ID, address)
}

// Apply writes the new quorum to all the directories. Once a survivor has started, the cluster refuses the metadata of
// every node that wasn't named. If Apply fails, plan and apply the recovery again with the same directories.
func (r *QuorumRecovery) Apply() error { return r.plan.Apply() }

// Close unlocks the directories.
func (r *QuorumRecovery) Close() error {
	var err error
	for _, lock := range r.locks {
		err = errors.Join(err, lock.Close())
	}
	r.locks = nil
	return err
}
