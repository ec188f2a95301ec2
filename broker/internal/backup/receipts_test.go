package backup

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

func newReceiptBook(t *testing.T) *receiptBook {
	return &receiptBook{cfg: &Config{DataDir: DataDir{FS: vfs.OS{}, Path: t.TempDir()}}}
}

func TestBrokerKeepsTheReceiptsThatTheBackupCanList(t *testing.T) {
	book := newReceiptBook(t)
	const listed, last = 1, 3 * recentReceipts << seriesBits
	for round := uint64(1 << seriesBits); round <= last; round += 1 << seriesBits { // an idle cluster publishes none of them
		book.add(listed, round)
	}
	if !book.has(listed) || !book.has(last-10<<seriesBits) || len(book.read()) != recentReceipts+1 {
		t.Errorf("the broker keeps the receipts %v", book.read())
	}
}

func TestAReceiptCoversTheEarlierRoundsOfItsSeries(t *testing.T) {
	book := newReceiptBook(t)
	const first, last = 5 << seriesBits, 5<<seriesBits + 2*recentReceipts
	for round := uint64(first); round <= last; round++ {
		book.add(round-1, round)
	}
	if !book.has(first) || book.has(last+1) || book.has(3<<seriesBits) {
		t.Errorf("the broker keeps the receipts %v", book.read())
	}
}

func TestABrokerThatIsCutOffDoesNotAdvanceTheReceipt(t *testing.T) {
	const listed, round = 1, 2
	stored := func() *member { return &member{report: report{StoredReceipt: true}} }
	silent := &member{err: errUnknownRound}
	for name, test := range map[string]struct {
		members []*member
		want    uint64
	}{
		"a single broker": {[]*member{stored()}, round},
		"two of three":    {[]*member{stored(), stored(), silent}, round},
		"one of three":    {[]*member{stored(), silent, silent}, listed},
	} {
		k := &cut{round: round, members: test.members}
		k.dropLoneReport()
		if got := k.receiptAfter(listed); got != test.want {
			t.Errorf("%s: the manifest lists receipt %d", name, got)
		}
	}
}

// receiptWorld runs rounds of several clusters against one backup.
type receiptWorld struct {
	listed, rounds uint64
}

// round runs a round with the given brokers, and reports whether it has gone ahead.
func (w *receiptWorld) round(brokers []*receiptBook, publishes bool) bool {
	w.rounds += 1 << seriesBits // each round is run by another process
	k := &cut{round: w.rounds}
	for _, b := range brokers {
		k.members = append(k.members, &member{prepared: response{HasReceipt: b.has(w.listed)}})
	}
	if k.checkReceipt(w.listed) != nil {
		return false
	}
	for i, b := range brokers {
		k.members[i].report.StoredReceipt = b.add(w.listed, k.round)
	}
	if publishes {
		w.listed = k.receiptAfter(w.listed)
	}
	return true
}

// A clone gets copies of some disks, and empty ones for the rest. Both clusters then replace disks and stop brokers at random.
// The original must never be refused, and the clone always.
func TestOutdatedCloneNeverContinuesTheBackup(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for copied := 1; copied <= 3; copied++ {
		var w receiptWorld
		original := []*receiptBook{newReceiptBook(t), newReceiptBook(t), newReceiptBook(t)}
		clone := []*receiptBook{newReceiptBook(t), newReceiptBook(t), newReceiptBook(t)}
		w.round(original, true)
		for _, disk := range clone[:copied] {
			disk.add(noReceipt, w.listed)
		}
		w.round(original, true)

		// disturb either replaces a disk or stops a broker, and returns the running brokers.
		disturb := func(cluster []*receiptBook) []*receiptBook {
			victim := random.IntN(len(cluster))
			if random.IntN(2) == 0 {
				cluster[victim] = newReceiptBook(t)
				return cluster
			}
			return slices.Delete(slices.Clone(cluster), victim, victim+1)
		}
		for step := range 20 {
			if !w.round(disturb(original), random.IntN(2) == 0) {
				t.Fatalf("%d copied disks, step %d: the original is refused", copied, step)
			}
			if w.round(disturb(clone), true) {
				t.Fatalf("%d copied disks, step %d: the clone has continued the backup", copied, step)
			}
		}
	}
}
