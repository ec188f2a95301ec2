package node

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/gossip"
	"github.com/leatlog/leat/broker/internal/net/peer"
)

// AddressBook persists what a node needs after a restart: its own addresses, the other nodes' addresses, and its
// broker epoch. If the file is lost, the restart takes longer and the broker is removed from every ISR. An
// AddressBook is safe for concurrent use.
type AddressBook struct {
	disk vfs.FS
	dir  string

	mu   sync.Mutex
	page AddressPage
}

// AddressPage is the content of an [AddressBook].
type AddressPage struct {
	Internal string         `json:"internal,omitempty"` // inter-node address of this node
	Gossip   string         `json:"gossip,omitempty"`   // gossip address of this node
	Members  []knownAddress `json:"members,omitempty"`  // the other nodes, sorted by name
	// BrokerEpoch is the epoch of the broker's last registration. The logs on disk are no older than that registration.
	BrokerEpoch *int64 `json:"broker_epoch,omitempty"`
	// Unsynced is true if the process that registered with BrokerEpoch acknowledged records before syncing them.
	Unsynced bool `json:"unsynced,omitempty"`
	// LogsOwner is the directory ID and metadata generation with which this broker last started its replicas.
	// startReplicas uses it to detect a rejoin or a quorum recovery.
	LogsOwner logsOwner `json:"logs_owner,omitzero"`
	// Voted is set to the data directory's ID once this node has been a voter in the metadata quorum. It keeps the node
	// from asking to be a voter again after an operator has demoted it.
	Voted quorum.Directory `json:"voted,omitempty"`
	// History and Seen are used to detect a node that runs from an old copy of its data directory. History is this
	// directory's history. Seen maps each other node's ID to the latest point that this node has seen in that node's
	// history.
	History peer.History       `json:"history,omitempty"`
	Seen    map[int32]sighting `json:"seen,omitempty"`
}

// storedPage is the address book's on-disk format. Without the checksum, a flipped bit in a history could make a node
// appear to be running from an old copy of its directory.
type storedPage struct {
	AddressPage
	Checksum uint32 `json:"checksum"` // CRC-32C of the page as compact JSON
}

func (p AddressPage) sum() uint32 {
	data, err := json.Marshal(p)
	if err != nil {
		panic(err) // marshaling a plain struct can't fail
	}
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}

func (p AddressPage) encode() ([]byte, error) {
	data, err := json.MarshalIndent(storedPage{p, p.sum()}, "", "  ")
	return append(data, '\n'), err
}

type knownAddress struct {
	Name     string `json:"name"`
	Node     int32  `json:"node"`
	Gossip   string `json:"gossip"`
	Internal string `json:"internal"`
}

const (
	membersFile = "members.json"
	// maxKnown limits the number of stored nodes.
	maxKnown = 1000
)

// OpenAddressBook reads the address book of a data directory.
func OpenAddressBook(disk vfs.FS, dir string, logger zerolog.Logger) (*AddressBook, error) {
	b := &AddressBook{disk: disk, dir: dir}
	content, err := vfs.ReadFile(disk, path.Join(dir, membersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err != nil {
		return nil, err
	}
	var stored storedPage
	if err = json.Unmarshal(content, &stored); err == nil && stored.Checksum != stored.sum() {
		err = errors.New("wrong checksum")
	}
	if err != nil {
		logger.Warn().Err(err).Str("file", path.Join(dir, membersFile)).
			Msg("ignoring a damaged file. This node will rediscover the other nodes, and won't lead a partition until its log has been compared with the other replicas")
		return b, nil
	}
	b.page = stored.AddressPage
	return b, nil
}

// Page returns the current content.
func (b *AddressBook) Page() AddressPage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.page
}

// Keep applies change to the page and saves it. The change becomes visible only after the file has been written.
func (b *AddressBook) Keep(change func(*AddressPage)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := b.page
	change(&next)
	if reflect.DeepEqual(next, b.page) {
		return nil
	}
	data, err := next.encode()
	if err != nil {
		return err
	}
	if err := vfs.ReplaceFile(b.disk, b.dir, membersFile, data); err != nil {
		return err
	}
	b.page = next
	return nil
}

// remember stores the nodes that gossip has found, skipping this node's own address. Nodes that have disappeared are
// kept, because the whole cluster may be restarting. An entry is replaced only by a node with the same name, address
// or ID.
func (b *AddressBook) remember(members []gossip.Member, own string) error {
	return b.Keep(func(p *AddressPage) {
		known := slices.Clone(p.Members)
		for _, m := range members {
			if m.Address == own {
				continue
			}
			k := knownAddress{m.Name, m.Node, m.Address, m.Internal}
			known = slices.DeleteFunc(known, func(x knownAddress) bool {
				return x.Name == k.Name || x.Gossip == k.Gossip || (k.Node >= 0 && x.Node == k.Node)
			})
			known = append(known, k)
		}
		slices.SortFunc(known, func(a, b knownAddress) int { return strings.Compare(a.Name, b.Name) })
		p.Members = known[:min(len(known), maxKnown)]
	})
}

// address returns the last known address of a node's inter-node listener.
func (b *AddressBook) address(node int32) (string, bool) {
	for _, k := range b.Page().Members {
		if k.Node == node && k.Internal != "" {
			return k.Internal, true
		}
	}
	return "", false
}

// Gossip returns the last known gossip addresses of the other nodes.
func (b *AddressBook) Gossip() []string {
	var list []string
	for _, k := range b.Page().Members {
		list = append(list, k.Gossip)
	}
	return list
}
