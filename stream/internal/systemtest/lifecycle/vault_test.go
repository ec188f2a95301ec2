package lifecycle_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	batches "github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/personal"
)

const eraseWithin = 2 * time.Second

func (c *cluster) tryOpenVault() (*personal.Vault, error) {
	v, err := personal.OpenVault(c.Context(), c.config, "keys", personal.EraseWithin(eraseWithin))
	if err == nil {
		c.Cleanup(v.Close)
	}
	return v, err
}

// secretOf returns a person's key from the vault's topic, or nil.
func (c *cluster) secretOf(person string) []byte {
	for key, values := range c.values("keys") {
		if strings.HasPrefix(key, "key/") && strings.HasSuffix(key, "/"+person) && values[0] != "" {
			return []byte(values[0])
		}
	}
	return nil
}

func (c *cluster) appendToVault(records ...plan.Record) {
	w := get(c.client.NewWriter("keys", batches.CodecNone))(c)
	defer w.Close()
	c.must(w.Write(c.Context(), records...))
}

// correctVault checks that a vault's topic was refused before it got a key, and applies the settings that the refusal names.
func (c *cluster) correctVault(refusal error) {
	c.Helper()
	c.wantError(refusal, "run `leat topic alter keys --config")
	if c.secretOf("ada") != nil {
		c.Fatal("the refused topic has a key")
	}
	settings := map[string]string{}
	for _, match := range regexp.MustCompile(`--config ([a-z.]+)=(\w+)`).FindAllStringSubmatch(refusal.Error(), -1) {
		settings[match[1]] = match[2]
	}
	c.must(c.client.AlterConfigs(c.Context(), client.TopicResource("keys"), settings))
}

// mayContain reports whether a file below dir has a secret, or was replaced during the search.
func mayContain(dir string, secret []byte) bool {
	return filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(name)
		if bytes.Contains(content, secret) {
			return fs.ErrExist
		}
		return err
	}) != nil
}

func TestErasureHoldsHoweverAVaultCameToBe(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	old := newCluster(t).create(1, in.Name, out.Name)
	old.run(joined())
	original := get(old.tryOpenVault())(t)
	get(original.Seal(t.Context(), "ada", "Ada"))(t)
	saved := t.TempDir()
	get(admin.Save(t.Context(), old.config, saved, admin.SaveOptions{}))(t)
	var exported strings.Builder
	get(personal.Export(t.Context(), old.config, "keys", &exported))(t)

	ways := map[string]func(*cluster) error{
		"open": func(c *cluster) error {
			_, err := c.tryOpenVault()
			return err
		},
		"restore": func(c *cluster) error { return c.tryRestore(saved) },
		"import": func(c *cluster) error {
			config := c.config
			config.AcceptLostRecords = true
			_, err := personal.Import(c.Context(), config, "keys", strings.NewReader(exported.String()))
			return err
		},
	}
	for name, fill := range ways {
		t.Run(name, func(t *testing.T) { checkErasure(t, fill) })
		t.Run(name+" with an administrator's topic", func(t *testing.T) {
			checkErasure(t, func(c *cluster) error {
				c.create(1, "keys")
				c.appendToVault(rawRecord("heartbeat/", "true", time.Now().Add(50*time.Minute).UnixMilli()))
				c.correctVault(fill(c))
				return fill(c)
			})
		})
	}
}

// checkErasure lets fill create a vault on a new cluster. It then checks that an erased key leaves the disk and the backup.
func checkErasure(t *testing.T, fill func(*cluster) error) {
	disk, backup := t.TempDir(), t.TempDir()
	c := newCluster(t, brokertest.Dir(disk), backups.To(backup), brokertest.Set("log.cleaner.backoff.ms", "50"),
		brokertest.Set("log.segment.bytes", "1048576"))
	c.must(fill(c))
	backups.Await(t, c.broker.Addr())
	v := get(c.tryOpenVault())(t)
	get(v.Seal(t.Context(), "ada", "Ada"))(t)
	secret := c.secretOf("ada")
	backups.Await(t, c.broker.Addr())
	if !mayContain(disk, secret) || !mayContain(backup, secret) {
		t.Fatal("the search doesn't find the key")
	}
	c.must(v.Erase(t.Context(), "ada"))
	began := time.Now()
	for place, dir := range map[string]string{"disk": disk, "backup": backup} {
		await.True(t, "the key has left the "+place, func() bool {
			time.Sleep(100 * time.Millisecond) // the files are large
			return !mayContain(dir, secret)
		})
	}
	t.Logf("the key was gone after %v of %v", time.Since(began), eraseWithin)
}

// Each erasure here consists of its marker alone, as after a crash, or after the brokers have removed the tombstone.
func TestSavepointCopiesNoErasedKey(t *testing.T) {
	t.Parallel()
	old, c := newCluster(t).create(1, in.Name, out.Name), newCluster(t)
	old.run(joined())
	v := get(old.tryOpenVault())(t)
	ada := get(v.Seal(t.Context(), "ada", "Ada"))(t)
	get(v.Seal(t.Context(), "alan", "Alan"))(t)
	grace := get(v.Seal(t.Context(), "grace", "Grace"))(t)
	v.Close()
	old.appendToVault(rawRecord("erased/alan", "true", 0))
	dir := t.TempDir()
	get(admin.Save(t.Context(), old.config, dir, admin.SaveOptions{}))(t)

	get(c.tryOpenVault())(t).Close()
	c.appendToVault(rawRecord("erased/ada", "true", 0))
	c.wantError(errors.New(strings.Join(c.restore(dir).Warnings, "\n")), "repeat the erasures")
	for _, person := range []string{"ada", "alan"} {
		if c.secretOf(person) != nil {
			t.Errorf("the restore has written the erased key of %s", person)
		}
	}
	moved := get(c.tryOpenVault())(t)
	if _, err := moved.Open(t.Context(), ada); !errors.Is(err, personal.ErrErased) || get(moved.Open(t.Context(), grace))(t) != "Grace" {
		t.Errorf("after the move: %v", err)
	}
}
