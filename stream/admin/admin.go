// Package admin changes what an app has stored in its cluster. The command leat and programs of package program call it, and so
// can your own deploy scripts.
//
//   - [ComparePlan] says whether a new version can continue with the state of the last one.
//   - [Reset] deletes the state of a stopped app, and sets the offsets at which it continues.
//   - [Rescale] gives a stopped app more partitions.
//   - [Save] writes a savepoint of a stopped app, and [Restore] starts the app from it, also on another cluster.
//   - [Prune] deletes the internal topics that an app no longer uses.
//   - [Redrive] makes an app process its dead letters again.
//
// Each function takes the [stream.Config] of the app, and makes a connection of its own. The option DryRun returns the
// report without changing anything.
package admin

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream"
)

func connect(cfg stream.Config) (*client.Client, error) {
	if len(cfg.Bootstrap) == 0 {
		return nil, errors.New("stream: Config.Bootstrap is empty: set the address, HOST:PORT, of at least one broker")
	}
	if _, known := record.ParseCodec(cfg.Compression); !known && cfg.Compression != "" {
		return nil, fmt.Errorf("stream: Config.Compression is %q: use none, gzip, snappy, lz4 or zstd", cfg.Compression)
	}
	return client.New(client.Config{
		Bootstrap: cfg.Bootstrap, Dialer: cfg.Dialer, TLS: cfg.TLS, SASL: cfg.SASL,
		ClientID: cfg.AppID, Logger: cfg.Logger.With().Str("app", cfg.AppID).Logger(), RetryTimeout: cmp.Or(cfg.StartTimeout, time.Minute),
	})
}

// codec returns the codec of a configuration that connect has accepted.
func codec(cfg stream.Config) record.Codec {
	codec, _ := record.ParseCodec(cmp.Or(cfg.Compression, record.CodecSnappy.String()))
	return codec
}
