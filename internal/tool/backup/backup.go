// Package backup streams a backup from a running broker to `leat broker backup`, using HTTP over a Unix socket in the
// data directory. A backup contains every record and credential, so only the user who owns the data files can reach
// the socket.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
)

// InProgram is the subdirectory of a program's data directory that holds its embedded broker's data.
const InProgram = "broker"

// Unavailable is the message to log if [Serve] fails.
const Unavailable = "cannot create a socket in the data directory: `leat broker backup` will not work"

const (
	controlDir    = ".control"
	resultTrailer = "Leat-Result" // "ok" or an error; a trailer, because the backup can fail halfway
)

// withSocket calls use with the address of the socket.
func withSocket[T any](dataDir string, use func(network, address string) (T, error)) (none T, err error) {
	dir, err := os.Open(filepath.Join(dataDir, controlDir))
	if err != nil {
		return none, err
	}
	defer dir.Close()
	address := filepath.Join(dir.Name(), "socket")
	if len(address) > 100 && runtime.GOOS == "linux" { // too long for a socket address, so use a shorter path via /proc
		address = fmt.Sprintf("/proc/self/fd/%d/socket", dir.Fd())
	}
	return use("unix", address)
}

// Serve listens for backup requests, and calls write for each one. The broker must keep its data directory locked
// until it has called stop.
func Serve(dataDir string, write func(io.Writer) error) (stop func(), err error) {
	dir := filepath.Join(dataDir, controlDir)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}
	listener, err := withSocket(dataDir, net.Listen)
	if err != nil {
		return nil, err
	}
	listener.(*net.UnixListener).SetUnlinkOnClose(false) // a /proc/self/fd path would be stale by the time of Close
	mux := http.NewServeMux()
	mux.HandleFunc("GET /backup", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", resultTrailer)
		w.WriteHeader(http.StatusOK)
		result := "ok"
		if err := write(w); err != nil {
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

// Fetch writes a backup to w. dataDir is the data directory of a running broker, or of a program with an embedded
// broker.
func Fetch(ctx context.Context, dataDir string, w io.Writer) error {
	if _, err := os.Stat(filepath.Join(dataDir, InProgram, controlDir)); err == nil {
		dataDir = filepath.Join(dataDir, InProgram)
	}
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
