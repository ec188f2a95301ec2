package node

import (
	"reflect"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/peer"
)

func TestFlippedBitsChangeNoAddressBook(t *testing.T) {
	disk := vfs.NewMem()
	open := func() *AddressBook {
		b, err := OpenAddressBook(disk, ".", zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	page := AddressPage{BrokerEpoch: new(int64(7)), History: peer.History{{From: 1, To: 2}}, Seen: map[int32]sighting{2: {Directory: "d", At: 1000}}}
	if err := open().Keep(func(p *AddressPage) { *p = page }); err != nil {
		t.Fatal(err)
	}
	whole, err := vfs.ReadFile(disk, membersFile)
	if got := open().Page(); err != nil || !reflect.DeepEqual(got, page) {
		t.Fatalf("read %+v, %v", got, err)
	}
	for bit := range 8 * len(whole) {
		whole[bit/8] ^= 1 << (bit % 8)
		if err := vfs.ReplaceFile(disk, ".", membersFile, whole); err != nil {
			t.Fatal(err)
		}
		if got := open().Page(); !reflect.DeepEqual(got, page) && !reflect.DeepEqual(got, AddressPage{}) {
			t.Fatalf("bit %d: read %+v", bit, got)
		}
		whole[bit/8] ^= 1 << (bit % 8)
	}
}
