package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker"
)

// `leat broker` serves backups over HTTP on a Unix socket in its data directory. A backup contains all
// records and credentials, so it is only for the user who owns the files anyway.
const (
	controlDir    = ".control"
	resultTrailer = "Leat-Result" // "ok" or an error, which can come after a part of the archive
)

// withSocket calls use with the address of the socket.
func withSocket[T any](dataDir string, use func(network, address string) (T, error)) (none T, err error) {
	dir, err := os.Open(filepath.Join(dataDir, controlDir))
	if err != nil {
		return none, err
	}
	defer dir.Close()
	address := filepath.Join(dir.Name(), "socket")
	if len(address) > 100 && runtime.GOOS == "linux" { // too long for the address of a socket
		address = fmt.Sprintf("/proc/self/fd/%d/socket", dir.Fd())
	}
	return use("unix", address)
}

// serveBackups listens until stop is called. The broker must have its data directory locked until then.
func serveBackups(b *broker.Broker, dataDir string) (stop func(), err error) {
	dir := filepath.Join(dataDir, controlDir)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}
	listener, err := withSocket(dataDir, net.Listen)
	if err != nil {
		return nil, err
	}
	listener.(*net.UnixListener).SetUnlinkOnClose(false) // its address may have become invalid
	mux := http.NewServeMux()
	mux.HandleFunc("GET /backup", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", resultTrailer)
		w.WriteHeader(http.StatusOK)
		result := "ok"
		if err := b.Backup(w); err != nil {
			result = fmt.Sprintf("%.2000s", err)
		}
		w.Header().Set(resultTrailer, result)
	})
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	return func() {
		server.Close()
		os.RemoveAll(dir)
	}, nil
}

func brokerBackup() *cobra.Command {
	var dataDir string
	c := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up a running broker",
		Long: `Write the data of a running broker to a tar archive, or with "-" to the standard output. The archive has the
records, transactions, group offsets and metadata of one instant. Run the command on the broker's machine, as
its user. To restore the backup, extract it into an empty directory, and start a broker there.`,
		Example: "  leat broker backup --data-dir leat-data backup.tar\n  mkdir restored && tar -xf backup.tar -C restored && leat broker --data-dir restored",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(c.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			if args[0] == "-" {
				return fetchBackup(ctx, dataDir, exact(c.OutOrStdout()))
			}
			if info, err := os.Lstat(args[0]); err == nil && !info.Mode().IsRegular() {
				return fmt.Errorf("%s is not a regular file: name one, or use - for the standard output", args[0])
			}
			// A backup that fails must not replace an earlier one.
			file, err := os.CreateTemp(filepath.Dir(args[0]), ".backup-*")
			if err != nil {
				return err
			}
			defer os.Remove(file.Name())
			if err := cmp.Or(fetchBackup(ctx, dataDir, file), file.Sync(), file.Close()); err != nil {
				return err
			}
			if err := os.Rename(file.Name(), args[0]); err != nil {
				return err
			}
			fmt.Fprintln(c.OutOrStdout(), "wrote", args[0])
			return nil
		},
	}
	c.Flags().StringVar(&dataDir, "data-dir", "leat-data", "`DIRECTORY` of the running broker")
	return c
}

func fetchBackup(ctx context.Context, dataDir string, w io.Writer) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://broker/backup", nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return withSocket(dataDir, net.Dial) }}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("no broker answers in %s: %w: check --data-dir, and run this as the broker's user. If the broker is stopped, copy its directory instead", dataDir, err)
	}
	defer response.Body.Close()
	if _, err := io.Copy(w, response.Body); err != nil {
		return fmt.Errorf("the backup is incomplete: %w", err)
	}
	if result := response.Trailer.Get(resultTrailer); result != "ok" {
		return errors.New(cmp.Or(result, response.Status))
	}
	return nil
}
