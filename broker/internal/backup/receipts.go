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
)

// # Why a copy of a cluster can't continue its backup
//
// A clone, or a cluster whose disks were reverted to a snapshot, has the original's cluster ID. If it continued the
// backup, it would splice its records into the original's. So before a broker uploads anything, it writes the round's
// number to its disk as a receipt. The manifest lists the number of the round that has published it. The rule is:
//
//	A round goes ahead only if at least one of its brokers has the receipt that the newest manifest lists.
//
// Suppose that the disks are copied after round A, and the original publishes round B. None of the copies has a receipt
// for B. They never get one either, because only a round that goes ahead hands out receipts. If the original has been
// idle since round A, the two clusters are equally up to date. The first one to publish then keeps the backup.
//
// A broker that has lost its disk or missed some rounds does no harm, because the others vouch for the cluster. It gets
// the listed receipt along with its next one, so the disks can be replaced one after another.
//
// The backup can also be older than the cluster, because it was copied to another place an hour ago. Continuing it is
// as safe as after an outage of the bucket. So a receipt also stands for the earlier rounds of the same process.

const (
	receiptsFile = "backup-receipts.json"
	// recentReceipts is how many series of rounds a broker remembers, besides the receipt that the backup lists.
	recentReceipts = 64
	// seriesBits is how many low bits of a round's number may differ within a series.
	seriesBits = 24
	// noReceipt is listed by a new backup, and after a restored cluster has taken the backup over.
	noReceipt = 0
)

// errCopy means that no broker in a round has the receipt that the backup lists.
var errCopy = errors.New("no running broker has taken part in the backup's last round. If brokers are down, start them. " +
	"Otherwise this cluster is a clone or an older snapshot, or a clone has continued its backup. " +
	"To keep this cluster's data, give it an unused backup.url, and run `leat backup init` on that. To get the backup's data instead, restore it into empty directories")

// nextRound returns the number of a new round. Each process counts up from a random number, so its rounds form a series
// that a copy of the disks won't continue.
func (c *coordinator) nextRound() (round uint64, err error) {
	if c.lastRound == 0 {
		c.lastRound, err = randomNumber(c.cfg.Random)
	}
	if err != nil {
		return 0, err
	}
	c.lastRound++
	return c.lastRound, nil
}

// covers reports whether a receipt is for the given round, or for a later one of the same series.
func covers(receipt, round uint64) bool {
	return receipt>>seriesBits == round>>seriesBits && receipt >= round
}

func (k *cut) hasReceipt() bool {
	return slices.ContainsFunc(k.members, func(m *member) bool { return m.prepared.HasReceipt })
}

// checkReceipt returns an error unless the members have shown that this cluster may continue the backup.
func (k *cut) checkReceipt(listed uint64) error {
	if listed == noReceipt || k.hasReceipt() {
		return nil
	}
	if i := slices.IndexFunc(k.members, (*member).failed); i >= 0 { // that broker may have the receipt
		return fmt.Errorf("broker %d: %w", k.members[i].id, k.members[i].err)
	}
	return errCopy
}

// dropLoneReport discards a round's result if only one of several members has finished it. That broker may be cut off, and
// about to be replaced. If the manifest listed its receipt, the remaining brokers would be taken for a clone.
func (k *cut) dropLoneReport() {
	finished := slices.DeleteFunc(slices.Clone(k.members), (*member).failed)
	if len(finished) == 1 && len(k.members) > 1 {
		finished[0].report = report{}
	}
}

// receiptAfter returns the receipt that a cut's manifest lists. If no broker could store the new one, for example because
// the disks are full, the backup continues with the previous receipt.
func (k *cut) receiptAfter(listed uint64) uint64 {
	if slices.ContainsFunc(k.members, func(m *member) bool { return m.report.StoredReceipt }) {
		return k.round
	}
	return listed
}

// receiptBook stores a broker's receipts. It is safe for concurrent use.
type receiptBook struct {
	cfg *Config
	mu  sync.Mutex
}

// storedReceipts is the content of receiptsFile.
type storedReceipts struct {
	Rounds []uint64 `json:"rounds"` // oldest first
}

// has reports whether the broker has a receipt that covers a round. For noReceipt, it reports whether it has any.
func (b *receiptBook) has(round uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.read(), func(receipt uint64) bool { return round == noReceipt || covers(receipt, round) })
}

// add stores the receipt for a round that goes ahead, along with the one that the backup lists. It reports whether that
// has succeeded.
func (b *receiptBook) add(listed, round uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	rounds := slices.DeleteFunc(b.read(), func(earlier uint64) bool { return covers(round, earlier) })
	rounds = append(rounds[max(0, len(rounds)+1-recentReceipts):], round)
	if listed != noReceipt && !slices.Contains(rounds, listed) {
		rounds = slices.Insert(rounds, 0, listed)
	}
	data, err := json.Marshal(storedReceipts{Rounds: rounds})
	if err == nil {
		err = vfs.ReplaceFile(b.cfg.DataDir.FS, b.cfg.DataDir.Path, receiptsFile, data)
	}
	if err != nil {
		b.cfg.Logger.Debug().Err(err).Msg("cannot store the backup's receipt")
	}
	return err == nil
}

// read returns the stored rounds. A missing or unreadable file has none, and the broker then relies on the others.
func (b *receiptBook) read() []uint64 {
	name := path.Join(b.cfg.DataDir.Path, receiptsFile)
	var stored storedReceipts
	data, err := vfs.ReadFile(b.cfg.DataDir.FS, name)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.cfg.Logger.Warn().Err(err).Str("file", name).Msg("cannot read the backup's receipts. Check the disk")
		return nil
	}
	return stored.Rounds
}
