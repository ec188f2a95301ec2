package query

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/pause"
)

const (
	profilesPath = "/debug/pprof/"
	// maxRecordingSeconds limits a CPU profile or an execution trace.
	maxRecordingSeconds = 600
)

// serveProfiles adds the endpoints that `go tool pprof` expects. We can't import net/http/pprof, because it registers itself
// on http.DefaultServeMux, which the user's program may serve to the public.
func serveProfiles(mux *http.ServeMux) {
	mux.HandleFunc("GET "+profilesPath+"{$}", listProfiles)
	mux.HandleFunc("GET "+profilesPath+"{name}", snapshotProfile)
	mux.HandleFunc("GET "+profilesPath+"profile", recording("30", pprof.StartCPUProfile, pprof.StopCPUProfile))
	mux.HandleFunc("GET "+profilesPath+"trace", recording("1", trace.Start, trace.Stop))
}

func listProfiles(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, profilesPath+"profile?seconds=30")
	fmt.Fprintln(w, profilesPath+"trace?seconds=1")
	for _, p := range pprof.Profiles() {
		fmt.Fprintln(w, profilesPath+p.Name())
	}
}

// snapshotProfile answers with a profile such as heap or goroutine.
func snapshotProfile(w http.ResponseWriter, r *http.Request) {
	profile := pprof.Lookup(r.PathValue("name"))
	debug, err := strconv.Atoi(cmp.Or(r.FormValue("debug"), "0"))
	switch {
	case profile == nil:
		http.Error(w, "unknown profile: "+profilesPath+" lists them", http.StatusNotFound)
	case err != nil:
		http.Error(w, "debug is not a number: use 0, 1 or 2", http.StatusBadRequest)
	case r.FormValue("seconds") != "":
		http.Error(w, "this profile is a snapshot: fetch it twice, and compare the files with `go tool pprof -base`", http.StatusBadRequest)
	default:
		if r.FormValue("gc") == "1" {
			runtime.GC()
		}
		_ = profile.WriteTo(w, debug) // fails only if the client has disconnected
	}
}

// recording returns a handler that records for the requested number of seconds.
func recording(defaultSeconds string, start func(io.Writer) error, stop func()) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		seconds, err := strconv.Atoi(cmp.Or(r.FormValue("seconds"), defaultSeconds))
		if err != nil || seconds < 1 || seconds > maxRecordingSeconds {
			http.Error(w, fmt.Sprintf("invalid seconds: use a number from 1 to %d", maxRecordingSeconds), http.StatusBadRequest)
			return
		}
		duration := time.Duration(seconds) * time.Second
		w.Header().Set("Content-Type", "application/octet-stream")
		err = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(duration + time.Minute))
		if err == nil {
			err = start(w)
		}
		if err != nil {
			http.Error(w, "the recording can't start: "+err.Error(), http.StatusConflict)
			return
		}
		defer stop()
		pause.For(r.Context(), duration)
	}
}
