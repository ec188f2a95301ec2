package follow

import (
	"context"
	"io"

	"github.com/leatlog/leat/stream"
)

// Transfer copies a vault's topic to and from a file. Its functions are personal.Export and personal.Import.
type Transfer struct {
	Export func(ctx context.Context, config stream.Config, topic string, to io.Writer) (records int64, err error)
	Import func(ctx context.Context, config stream.Config, topic string, lines io.Reader) (added int64, err error)
}

var registered *Transfer

// RegisterTransfer makes a program's maintenance flags support vaults. Package personal calls it from an init function,
// so that a program without a vault doesn't have to link that package.
func RegisterTransfer(t Transfer) { registered = &t }

// RegisteredTransfer returns nil if the program doesn't import package personal.
func RegisteredTransfer() *Transfer { return registered }
