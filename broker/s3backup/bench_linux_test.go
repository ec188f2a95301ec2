package s3backup_test

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/bucket"
)

// settingsVariable makes the test binary run a broker with these settings, so that its memory can be measured.
const settingsVariable = "LEAT_CHILD_BROKER"

func TestMain(m *testing.M) {
	settings := os.Getenv(settingsVariable)
	if settings == "" {
		os.Exit(m.Run())
	}
	var cfg broker.Config
	err := cfg.SetFrom(strings.NewReader(settings))
	if err == nil {
		_, err = broker.Start(context.Background(), cfg)
	}
	fmt.Println(err)
	select {}
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// cluster is a set of broker processes.
type cluster struct {
	addresses, dirs []string
	processes       []*exec.Cmd
}

func startCluster(b *testing.B, size int, settings string) *cluster {
	c := &cluster{}
	b.Cleanup(c.destroy)
	var outputs []io.Reader
	firstGossip := brokertest.FreeAddress(b)
	for n := range size {
		address, dir := brokertest.FreeAddress(b), b.TempDir()
		own := fmt.Sprintf("%s\nlog.dirs=%s\nlisteners=%s\nbootstrap.expect=%d\n", settings, dir, address, size)
		if n > 0 {
			own += fmt.Sprintf("gossip.listener=%s\ngossip.join=%s", brokertest.FreeAddress(b), firstGossip)
		} else if size > 1 {
			own += "gossip.listener=" + firstGossip
		}
		process := exec.Command(os.Args[0])
		process.Env = append(os.Environ(), settingsVariable+"="+own)
		process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		output, err := process.StdoutPipe()
		must(b, cmp.Or(err, process.Start()))
		outputs = append(outputs, output)
		c.addresses = append(c.addresses, address)
		c.dirs = append(c.dirs, dir)
		c.processes = append(c.processes, process)
	}
	for _, output := range outputs {
		if line, _ := bufio.NewReader(output).ReadString('\n'); line != "<nil>\n" {
			b.Fatal("a broker didn't start: ", line)
		}
	}
	return c
}

func (c *cluster) destroy() {
	for n, p := range c.processes {
		_ = p.Process.Kill()
		_ = p.Wait()
		_ = os.RemoveAll(c.dirs[n])
	}
	c.processes = nil
}

// peakMiB returns the highest resident memory of any broker.
func (c *cluster) peakMiB(b *testing.B) (peak float64) {
	for _, p := range c.processes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
		must(b, err)
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		var kib float64
		_, err = fmt.Sscan(rest, &kib)
		must(b, err)
		peak = max(peak, kib/1024)
	}
	return peak
}

const (
	recordBytes = 1024
	partitions  = 12
)

// load produces random records with acks=all, at the given rate or as fast as possible if it is 0. It returns each
// record's latency, measured from the time at which the record was due.
func (c *cluster) load(b *testing.B, perSecond float64, duration time.Duration) (latencies []time.Duration) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addresses...), kgo.DefaultProduceTopic("load"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(b, err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(b.Context(), partitions, -1, nil, "load")
	must(b, err)
	values := make([]byte, 1<<20)
	rand.Read(values)
	must(b, client.ProduceSync(b.Context(), &kgo.Record{}).FirstErr())
	var mu sync.Mutex
	began := time.Now()
	for n := 0; time.Since(began) < duration; n++ {
		due := time.Now()
		if perSecond > 0 {
			due = began.Add(time.Duration(float64(n) / perSecond * float64(time.Second)))
			time.Sleep(time.Until(due))
		}
		client.Produce(b.Context(), &kgo.Record{Value: values[n*997%(len(values)-recordBytes):][:recordBytes]}, func(_ *kgo.Record, err error) {
			if err != nil {
				b.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			latencies = append(latencies, time.Since(due))
		})
	}
	must(b, client.Flush(b.Context()))
	return latencies
}

func quantile[T cmp.Ordered](values []T, q float64) T {
	slices.Sort(values)
	return values[int(q*float64(len(values)))]
}

// newBackupURL returns an unused prefix of LEAT_TEST_BACKUP_URL, or a directory if that isn't set.
func newBackupURL(b *testing.B) string {
	if base := os.Getenv("LEAT_TEST_BACKUP_URL"); base != "" {
		return base + "/" + rand.Text()
	}
	return b.TempDir()
}

func deletePacks(b *testing.B, location string) {
	store, packs := listPacks(b, location)
	var names []string
	for _, p := range packs {
		names = append(names, p.Name)
	}
	must(b, store.Delete(b.Context(), names))
}

func listPacks(b *testing.B, location string) (bucket.Bucket, []bucket.Object) {
	store, err := bucket.Open(b.Context(), location)
	must(b, err)
	packs, err := store.List(b.Context(), "packs/", "")
	must(b, err)
	return store, packs
}

// BenchmarkBackupUnderLoad compares three brokers with and without a backup, at a half and a tenth of their peak load.
// Run it with -benchtime 3x.
func BenchmarkBackupUnderLoad(b *testing.B) {
	const peakTime = 5 * time.Second
	c := startCluster(b, 3, "")
	peak := float64(len(c.load(b, 0, peakTime))) / peakTime.Seconds()
	c.destroy()
	b.Run("half", func(b *testing.B) { compareAtRate(b, peak/2) })
	b.Run("tenth", func(b *testing.B) { compareAtRate(b, peak/10) })
}

// compareAtRate alternates between clusters with and without a backup, and reports the medians. rate is in records per second.
func compareAtRate(b *testing.B, rate float64) {
	const runTime = 31 * time.Second
	p99, memory := map[bool][]time.Duration{}, map[bool][]float64{}
	for b.Loop() {
		for _, backedUp := range []bool{false, true} {
			location := ""
			if backedUp {
				location = newBackupURL(b)
			}
			c := startCluster(b, 3, "backup.url="+location)
			p99[backedUp] = append(p99[backedUp], quantile(c.load(b, rate, runTime), 0.99))
			memory[backedUp] = append(memory[backedUp], c.peakMiB(b))
			c.destroy()
			if backedUp {
				deletePacks(b, location)
			}
		}
	}
	b.Logf("p99 without a backup: %v, with one: %v", p99[false], p99[true])
	b.ReportMetric(rate*recordBytes/1e6, "MB/s")
	b.ReportMetric(float64(quantile(p99[true], 0.5))/float64(quantile(p99[false], 0.5)), "p99-ratio")
	b.ReportMetric(quantile(memory[true], 0.5)-quantile(memory[false], 0.5), "added-MiB")
}

// BenchmarkRestore compares the start of a restored broker with downloading the same objects to files.
func BenchmarkRestore(b *testing.B) {
	location := newBackupURL(b)
	c := startCluster(b, 1, "backup.interval.ms=1000\nbackup.url="+location)
	const perSecond, duration = 50_000, 20 * time.Second
	produced := int64(len(c.load(b, perSecond, duration))) * recordBytes
	store, packs := listPacks(b, location)
	for sizeOf(packs) < produced {
		time.Sleep(100 * time.Millisecond)
		store, packs = listPacks(b, location)
	}
	time.Sleep(2 * time.Second) // two intervals, for the last manifest
	c.destroy()
	var downloads, restores []time.Duration
	for b.Loop() {
		downloads = append(downloads, download(b, store, packs))
		began := time.Now()
		c := startCluster(b, 1, "restore.url="+location)
		restores = append(restores, time.Since(began))
		c.destroy()
	}
	b.Logf("downloads: %v, restores: %v", downloads, restores)
	b.ReportMetric(float64(sizeOf(packs))/1e6/quantile(restores, 0.5).Seconds(), "MB/s")
	b.ReportMetric(float64(quantile(downloads, 0.5))/float64(quantile(restores, 0.5)), "speed-ratio")
	deletePacks(b, location)
}

func sizeOf(objects []bucket.Object) (total int64) {
	for _, o := range objects {
		total += o.Size
	}
	return total
}

// download copies objects to synced files, eight at a time, and returns how long that took.
func download(b *testing.B, store bucket.Bucket, objects []bucket.Object) time.Duration {
	dir := b.TempDir()
	defer os.RemoveAll(dir)
	var group errgroup.Group
	group.SetLimit(8)
	began := time.Now()
	for _, o := range objects {
		group.Go(func() error {
			file, err := os.CreateTemp(dir, "")
			if err != nil {
				return err
			}
			defer file.Close()
			buffer := make([]byte, 8<<20)
			for at := int64(0); at < o.Size && err == nil; at += int64(len(buffer)) {
				part := buffer[:min(int64(len(buffer)), o.Size-at)]
				if err = store.ReadAt(b.Context(), o.Name, part, at); err == nil {
					_, err = file.Write(part)
				}
			}
			return cmp.Or(err, file.Sync())
		})
	}
	must(b, group.Wait())
	return time.Since(began)
}
