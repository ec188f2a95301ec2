package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Suppose that a partition has the offsets 0 to 499, and that the extent with 100 to 119 is damaged. Readers would take a
// hole for compaction, so the restored partition starts at 120, and the loss is 0 to 119. A vault is lost as a whole,
// because the damaged part may have erased any of its other keys.
//
// Each broker downloads only its own replicas, but a survey reads all partitions. So every broker arrives at the same loss
// and the same ID for it, unless the bucket has changed in between. A broker that arrives at another ID refuses.

// Loss describes what a point lacks because objects are missing or damaged. The zero value means that nothing is lost.
type Loss struct {
	Ranges []LostRange // sorted by topic name and partition
	// causes holds one error for each object, by its name.
	causes map[string]error
}

// LostRange is the beginning of a partition, up to the end of its last damaged extent.
type LostRange struct {
	Topic     *metadata.Topic
	Partition int32
	// From is the log start offset in the backup, and To is the log start offset after the restore.
	From, To int64
	isVault  bool
}

// String names the lost offsets, and explains the consequence unless the topic is an ordinary one.
func (r LostRange) String() string {
	text := fmt.Sprintf("%s-%d: offsets %d to %d", r.Topic.Name, r.Partition, r.From, r.To-1)
	switch {
	case r.isVault:
		return text + ". These are all of a vault's keys and erasures, so personal data is unreadable unless you import an export of the vault"
	case r.Topic.Name == metadata.OffsetsTopic:
		return text + ". Groups lose the offsets that they haven't committed again since, so their consumers may repeat or skip records"
	case r.Topic.Name == metadata.TransactionsTopic:
		return text + ". These only describe transactions that have ended"
	}
	return text
}

// ID returns the value with which an operator accepts exactly this loss, or "" if nothing is lost.
func (l Loss) ID() string {
	if len(l.Ranges) == 0 {
		return ""
	}
	var text []byte
	for _, r := range l.Ranges {
		text = fmt.Appendln(text, r.Topic.ID[:], r.Partition, r.From, r.To)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}

// LossError means that a point's loss isn't the one that the operator has accepted.
type LossError struct {
	Loss
}

// Error lists the objects and the offsets, each on its own line.
func (e *LossError) Error() string {
	if len(e.Ranges) == 0 {
		return "a loss was accepted, but the backup is intact"
	}
	lines := []string{"the backup is damaged:"}
	for _, name := range slices.Sorted(maps.Keys(e.causes)) {
		lines = append(lines, "  - "+e.causes[name].Error())
	}
	lines = append(lines, "A partition can only start after its last damaged record, so a restore would lose:")
	for _, r := range e.Ranges {
		lines = append(lines, "  - "+r.String())
	}
	return strings.Join(lines, "\n")
}

// survey reads all of a point's data, and returns what is lost. It returns an error if that loss can't be accepted.
func (p *Point) survey(progress func(done, total int64)) (Loss, error) {
	loss := Loss{causes: map[string]error{}}
	var (
		ranges       []LostRange
		chains       []chain    // one for each range. It is empty for a vault.
		transactions []outcomes // in the part of each chain that survives
		done, total  int64
	)
	vaults := vaultReader{point: p}
	for topic, partition := range p.Image.Partitions() {
		id := idOf(topic.ID, partition.ID)
		c := p.chains[id]
		r := LostRange{Topic: topic, Partition: partition.ID, From: c.Start, To: c.Start, isVault: c.isVault()}
		if r.isVault {
			err := vaults.read(id, func() error { return nil }, func([]byte) error { return nil })
			if damage, ok := asDamage(err); ok {
				loss.causes[damage.Name] = damage
				r.To = max(c.tail().End, c.Start+1) // even a vault that was empty then loses the later erasures
			} else if err != nil {
				return Loss{}, err
			}
			c = chain{}
		}
		ranges = append(ranges, r)
		chains = append(chains, c)
		transactions = append(transactions, newOutcomes())
		total += c.bytes()
	}
	visit := func(i int, batches []byte) error {
		done += int64(len(batches))
		progress(done, total)
		return eachBatch(batches, transactions[i].note)
	}
	if err := p.store.scanChains(chains, visit, func(i int, e extent, damage *ObjectError) error {
		loss.causes[damage.Name] = damage
		ranges[i].To = e.To
		transactions[i] = newOutcomes()
		return nil
	}); err != nil {
		return Loss{}, err
	}
	if err := p.checkKept(); err != nil {
		return Loss{}, err
	}
	loss.Ranges = slices.DeleteFunc(ranges, func(r LostRange) bool { return r.To <= r.From })
	return loss, p.decideOpen(transactions)
}

// checkKept returns an error if the point has expired since it was opened, or if the whole backup is gone. Objects that
// are missing then are no sign of damage.
func (p *Point) checkKept() error {
	c, err := OpenCatalog(p.store)
	if err == nil && p.Manifest < c.newest.Oldest {
		return fmt.Errorf("the instant has expired during the restore (%w): restore a later time", fs.ErrNotExist)
	}
	return err
}

// without returns a point whose partitions start after a loss.
func (p *Point) without(loss Loss) *Point {
	rest := *p
	rest.chains = maps.Clone(p.chains)
	for _, r := range loss.Ranges {
		id := idOf(r.Topic.ID, r.Partition)
		c := p.chains[id]
		rest.chains[id] = chain{Start: r.To, Extents: c.Extents[c.countUpTo(r.To):]}
	}
	return &rest
}
