package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// # Why a copy of a cluster can't continue its backup
//
// A clone, or a cluster whose disks were reverted to a snapshot, has the original's cluster ID. If it continued the
// backup, the original's newer records would expire from it. So each broker keeps a receipt for every round: it writes
// the round's random number to its disk before it uploads anything. The manifest lists each data directory's last
// receipt.
//
// Suppose that a broker's disk is copied after round A, and the original publishes round B. The copy has no receipt for
// B, so it refuses to upload, and its coordinator publishes nothing. If the original has been idle since round A, the
// two are equally up to date. The first one to publish then keeps the backup, and the other one is refused.

const (
	receiptsFile = "backup-receipts.json"
	// recentReceipts is how many receipts a broker keeps besides the one that the backup lists. The broker can't know
	// whether a round will be published, and a manifest can still arrive in the bucket after its request has timed out.
	recentReceipts = 64
)

// errCopy means that a broker lacks the receipt that the backup lists for its data directory.
var errCopy = errors.New("the backup was last written from another copy of its data directory, so this cluster is a clone or an older snapshot, " +
	"or a clone has continued its backup. If you want the backup's data, restore it into empty directories. " +
	"If this cluster should keep running, give it an unused backup.url")

// receipts maps the ID of each broker's data directory to the last round for which that directory has a receipt.
type receipts map[metadata.UUID]uint64

// receiptBook stores a broker's receipts. It is safe for concurrent use.
type receiptBook struct {
	cfg *Config
	mu  sync.Mutex
}

// storedReceipts is the content of receiptsFile.
type storedReceipts struct {
	Rounds []uint64 `json:"rounds"` // oldest first
}

// add checks that this broker has the receipt that the backup lists, and then stores a receipt for a new round. It
// returns errCopy if the check fails.
//
// A full disk must not stop the backup. add then returns false, and the backup keeps listing the previous receipt.
func (b *receiptBook) add(listed receipts, round uint64) (stored bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	rounds, err := b.read()
	if err != nil {
		return false, err
	}
	last, isListed := listed[b.cfg.DataDir.ID]
	if isListed && !slices.Contains(rounds, last) {
		return false, errCopy
	}
	rounds = append(rounds[max(0, len(rounds)+1-recentReceipts):], round)
	if isListed && !slices.Contains(rounds, last) {
		rounds = slices.Insert(rounds, 0, last)
	}
	if err := b.write(rounds); err != nil {
		b.cfg.Logger.Debug().Err(err).Msg("cannot store the backup's receipt, so a copy of this data directory may not be recognized")
		return false, nil
	}
	return true, nil
}

// read returns the stored rounds. A missing or damaged file has none.
func (b *receiptBook) read() ([]uint64, error) {
	name := path.Join(b.cfg.DataDir.Path, receiptsFile)
	data, err := vfs.ReadFile(b.cfg.DataDir.FS, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var stored storedReceipts
	if err := json.Unmarshal(data, &stored); err != nil {
		b.cfg.Logger.Warn().Err(err).Str("file", name).Msg("ignoring a damaged file. The cluster will need an unused backup.url")
		return nil, nil
	}
	return stored.Rounds, nil
}

func (b *receiptBook) write(rounds []uint64) error {
	data, err := json.Marshal(storedReceipts{Rounds: rounds})
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(b.cfg.DataDir.FS, b.cfg.DataDir.Path, receiptsFile, data)
}

// checkReceipts returns an error unless the members have shown that this cluster may continue the backup.
func (k *cut) checkReceipts() error {
	answered := false
	for _, m := range k.members {
		if m.report.IsCopy {
			return fmt.Errorf("broker %d: %w", m.id, errCopy)
		}
		answered = answered || !m.failed()
	}
	if answered {
		return nil
	}
	if err := k.check(); err != nil {
		return err
	}
	return errors.New("no broker is running")
}

// receiptsAfter returns the receipts for a cut's manifest. It drops those of directories that have left the cluster.
func (k *cut) receiptsAfter(previous receipts) receipts {
	next := receipts{}
	for _, b := range k.image.Brokers() {
		if round, listed := previous[b.Directory]; listed {
			next[b.Directory] = round
		}
	}
	for _, m := range k.members {
		if directory := m.report.ReceiptIn; !directory.IsZero() {
			next[directory] = k.round
		}
	}
	return next
}
