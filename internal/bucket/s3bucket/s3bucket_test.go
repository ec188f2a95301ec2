package s3bucket

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/bucket/buckettest"
)

// newBucket creates a bucket on the server that `.ci/compatibility backup` has started, and returns its URL.
func newBucket(t *testing.T) (*s3Bucket, string) {
	if os.Getenv("LEAT_TEST_BACKUP_URL") == "" {
		t.Skip("needs an S3 server: run .ci/compatibility backup")
	}
	location := "s3://" + strings.ToLower(rand.Text()) + "/a/prefix"
	opened, err := bucket.Open(t.Context(), location)
	if err != nil {
		t.Fatal(err)
	}
	b := opened.(*s3Bucket)
	if _, err := b.List(t.Context(), "packs/", ""); err == nil || !strings.Contains(err.Error(), "Create the bucket") {
		t.Errorf("listing a missing bucket: %v", err)
	}
	if _, err := b.client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: b.name}); err != nil {
		t.Fatal(err)
	}
	return b, location
}

func TestServerConforms(t *testing.T) {
	b, _ := newBucket(t)
	buckettest.Run(t, b)
}

func TestServerSwapsAndMoves(t *testing.T) {
	b, _ := newBucket(t)
	ctx := t.Context()
	const name = "a b+c/d=e"
	if err := b.Create(ctx, name, io.NewSectionReader(strings.NewReader("old"), 0, 3)); err != nil {
		t.Fatal(err)
	}
	var winners atomic.Int64
	var writers sync.WaitGroup
	for n := range 8 {
		writers.Go(func() {
			if b.Swap(ctx, name, "old", fmt.Sprint("new", n)) == nil {
				winners.Add(1)
			}
		})
	}
	writers.Wait()
	if err := b.Swap(ctx, name, "old", "late"); winners.Load() != 1 || !errors.Is(err, fs.ErrExist) {
		t.Errorf("%d writers have replaced the same content, and a late one got %v", winners.Load(), err)
	}
	if err := b.Move(ctx, name, "moved"); err != nil {
		t.Fatal(err)
	}
	if err := b.Move(ctx, name, "moved"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("moving again: %v", err)
	}
	if content, err := b.ReadAll(ctx, "moved"); !strings.HasPrefix(string(content), "new") || err != nil {
		t.Errorf("read %q, %v", content, err)
	}
}

func TestServerReportsVersioning(t *testing.T) {
	b, _ := newBucket(t)
	enabled := &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}
	if _, err := b.client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: b.name, VersioningConfiguration: enabled}); err != nil {
		t.Fatal(err)
	}
	if keeps, err := b.KeepsDeleted(t.Context()); !keeps || err != nil {
		t.Errorf("got %v, %v", keeps, err)
	}
}

func TestServerRefusesAWrongSecretWithoutShowingIt(t *testing.T) {
	_, location := newBucket(t)
	const secret = "a-wrong-secret"
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	b, err := bucket.Open(t.Context(), location)
	if err != nil {
		t.Fatal(err)
	}
	_, err = b.List(t.Context(), "packs/", "")
	if err == nil || !strings.Contains(err.Error(), "Check the AWS credentials") || strings.Contains(err.Error(), secret) {
		t.Errorf("got %v", err)
	}
}

func TestTheURLNamesABucketAndNotAServer(t *testing.T) {
	if _, err := bucket.Open(t.Context(), "s3://127.0.0.1:9000/backups"); err == nil || !strings.Contains(err.Error(), "AWS_ENDPOINT_URL") {
		t.Errorf("got %v", err)
	}
}

func TestServerThatIgnoresIfMatchIsRefused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprint(w, "old")
		} else if body, _ := io.ReadAll(r.Body); string(body) != "old" {
			t.Errorf("the content was replaced with %q", body)
		}
	}))
	defer server.Close()
	b := &s3Bucket{name: new("lake"), client: s3.New(s3.Options{BaseEndpoint: &server.URL, UsePathStyle: true, Region: "any"})}
	if err := b.Swap(t.Context(), "name", "old", "new"); !errors.Is(err, errIgnoresIfMatch) {
		t.Errorf("got %v", err)
	}
}
