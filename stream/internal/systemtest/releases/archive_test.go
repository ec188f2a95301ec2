package releases

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// A recording is a release's directory in testdata. It has an archive for each directory that the release wrote: "broker"
// and "apps", and later also "savepoints" and "backup".
type recording string

func (r recording) archive(part string) string { return filepath.Join(string(r), part+".tar.zst") }

func (r recording) has(part string) bool {
	_, err := os.Stat(r.archive(part))
	return err == nil
}

// apps returns the names of the apps that the release's program lists, as in `"tables": tables`.
func (r recording) apps(t *testing.T) (listed []string) {
	source, err := os.ReadFile(filepath.Join(string(r), "apps.go.txt"))
	must(t, err)
	for _, match := range regexp.MustCompile(`"(\w+)": +(\w+),`).FindAllStringSubmatch(string(source), -1) {
		if match[1] == match[2] {
			listed = append(listed, match[1])
		}
	}
	if len(listed) == 0 {
		t.Fatalf("%s lists no apps", r)
	}
	slices.Sort(listed)
	return listed
}

// pack archives each directory in dir.
func (r recording) pack(t *testing.T, dir string) {
	parts, err := os.ReadDir(dir)
	must(t, err)
	for _, part := range parts {
		file, err := os.OpenFile(r.archive(part.Name()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644) // never overwrite a release's data
		must(t, err)
		compressed, err := zstd.NewWriter(file, zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
		must(t, err)
		archive := tar.NewWriter(compressed)
		must(t, archive.AddFS(os.DirFS(filepath.Join(dir, part.Name()))))
		must(t, archive.Close())
		must(t, compressed.Close())
		must(t, file.Close())
	}
}

// unpack restores one directory in dir.
func (r recording) unpack(t *testing.T, part, dir string) {
	content, err := os.ReadFile(r.archive(part))
	must(t, err)
	decompressed, err := zstd.NewReader(bytes.NewReader(content))
	must(t, err)
	defer decompressed.Close()
	archive := tar.NewReader(decompressed)
	var file bytes.Buffer
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, err)
		path := filepath.Join(dir, part, header.Name)
		if header.Typeflag == tar.TypeDir {
			must(t, os.MkdirAll(path, 0o700))
			continue
		}
		file.Reset()
		_, err = file.ReadFrom(archive)
		must(t, err)
		// Badger's files end in megabytes of zeros, which needn't take up disk space.
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, bytes.TrimRight(file.Bytes(), "\x00"), 0o600))
		must(t, os.Truncate(path, header.Size))
	}
}
