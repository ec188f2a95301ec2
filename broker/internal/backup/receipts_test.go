package backup

import (
	"errors"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

func TestBrokerKeepsTheReceiptsThatTheBackupCanList(t *testing.T) {
	id := metadata.UUID{1}
	book := &receiptBook{cfg: &Config{DataDir: DataDir{ID: id, FS: vfs.OS{}, Path: t.TempDir()}}}
	expect := func(what string, listed receipts, round uint64, want error) {
		t.Helper()
		if stored, err := book.add(listed, round); !errors.Is(err, want) || stored != (want == nil) {
			t.Fatalf("%s: got %v and %v, want %v", what, stored, err, want)
		}
	}
	expect("a snapshot from before the first round", receipts{id: 1}, 1, errCopy)
	expect("a new directory", receipts{{2}: 7}, 1, nil)
	const last = 3 * recentReceipts
	for round := uint64(2); round <= last; round++ {
		expect("an idle cluster, which publishes nothing", receipts{id: 1}, round, nil)
	}
	if rounds := must(book.read()); len(rounds) != recentReceipts+1 {
		t.Errorf("the broker keeps %d receipts", len(rounds))
	}
	expect("a manifest that has arrived late", receipts{id: last - 10}, last+1, nil)
	expect("a round of another copy", receipts{id: 1000}, last+2, errCopy)
	expect("a round that was refused", receipts{id: last + 2}, last+3, errCopy)
}
