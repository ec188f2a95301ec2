package bucket_test

import (
	"path/filepath"
	"testing"

	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/bucket/buckettest"
)

func TestDirectoryConforms(t *testing.T) {
	buckettest.Run(t, bucket.Directory(filepath.Join(t.TempDir(), "not", "created")))
}
