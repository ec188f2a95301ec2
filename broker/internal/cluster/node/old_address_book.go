package node

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// ConvertAddressBook adds the checksum to the address book of a release that stored none. A missing or damaged file stays
// as it is, for [OpenAddressBook] to handle.
func ConvertAddressBook(disk vfs.FS, dir string) error {
	content, err := vfs.ReadFile(disk, path.Join(dir, membersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var page AddressPage
	if isDamaged := json.Unmarshal(content, &page) != nil; isDamaged {
		return nil
	}
	converted, err := page.encode()
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(disk, dir, membersFile, converted)
}
