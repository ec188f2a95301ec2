package file

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// world rotates logs step by step. Between any two steps, the source may look at the files, and may be restarted. The
// model is simple: every line that was written arrives once, unless a vandal has destroyed it.
type world struct {
	*scene
	random  *rand.Rand
	pattern string
	// banner starts every file.
	banner string
	// interest is the chance that the source looks after a step. It is 0 during downtime.
	interest float64
	written  map[string]int
	serial   int
	// freed holds the last removed file outside the pattern. The next new file reuses its inode, on any file system.
	freed string
	// vandal is nil unless files are deleted and truncated at random.
	vandal *vandal
	// traveler is nil unless files and directories are moved away and back.
	traveler *traveler
	// busy is the file that is being written in two steps, or "".
	busy string
}

// scheme describes one way of rotating a log, and the patterns that should find all of its lines.
type scheme struct {
	patterns []string
	rotate   func(w *world, log string, generation int)
	// linked gives each log a symbolic link in the top directory.
	linked bool
}

var schemes = map[string]scheme{
	"logrotate": {patterns: []string{"*/app.log", "**/app.log*"}, rotate: func(w *world, log string, generation int) {
		for i := generation; i > 1; i-- {
			w.rename(fmt.Sprint(log, ".", i, ".gz"), fmt.Sprint(log, ".", i+1, ".gz"))
		}
		if generation > 0 {
			w.compress(log+".1", log+".2.gz")
			w.remove(log + ".1")
		}
		w.rename(log, log+".1")
		w.write(log + ".1")
	}},
	"copytruncate": {patterns: []string{"*/app.log", "*/*"}, rotate: func(w *world, log string, generation int) {
		dated := fmt.Sprint(log, "-", 20260101+generation)
		w.copyAndTruncate(log, dated)
		w.compress(dated, dated+".gz")
		w.remove(dated)
	}},
	"copytruncate before the extension": {patterns: []string{"*/*.log"}, rotate: func(w *world, log string, generation int) {
		w.copyAndTruncate(log, fmt.Sprint(strings.TrimSuffix(log, "log"), generation, ".log"))
	}},
	"spring boot": {patterns: []string{"*/app.log", "*/app.log*"}, rotate: func(w *world, log string, generation int) {
		w.rollOver(log, fmt.Sprint(log, ".2026-01-31.", generation))
	}},
	"logback": {patterns: []string{"*/*.log", "*/app*", "**"}, rotate: func(w *world, log string, generation int) {
		w.rollOver(log, fmt.Sprint(strings.TrimSuffix(log, ".log"), "-2026-01-31.", generation, ".log"))
	}},
	"lumberjack": {patterns: []string{"*/app.log", "*/*"}, rotate: func(w *world, log string, generation int) {
		dated := fmt.Sprintf("%s-2026-01-31T14-05-00.%03d.log", strings.TrimSuffix(log, ".log"), generation)
		w.rename(log, dated)
		w.compress(dated, dated+".gz")
		w.remove(dated)
	}},
	"kubelet": {linked: true, patterns: []string{"*.log", "*/app.log*", "**/*.log"}, rotate: func(w *world, log string, generation int) {
		dated := func(i int) string { return fmt.Sprint(log, ".20260131-", 140500+i) }
		if generation > 0 {
			previous := dated(generation - 1)
			w.compress(previous, previous+".tmp")
			w.rename(previous+".tmp", previous+".gz")
			w.remove(previous)
		}
		w.rename(log, dated(generation))
		w.write(dated(generation))
	}},
}

func (w *world) restart() {
	w.scene.restart(func(o *options) { o.pattern = filepath.Join(w.dir, w.pattern) })
}

func (w *world) step() {
	if w.vandal != nil && w.random.IntN(10) == 0 {
		w.vandal.strike()
	}
	if w.random.Float64() >= w.interest {
		return
	}
	if w.random.IntN(3) == 0 {
		w.restart()
	}
	if w.vandal != nil && w.random.IntN(2) == 0 {
		w.look("glance")
	} else {
		w.look("read")
	}
}

// look lets the source run one of the commands "read" and "glance".
func (w *world) look(command string) {
	must(w.t, w.do(command))
	if w.vandal != nil {
		w.vandal.afterLook()
	}
}

// touch ends a step that has changed a file. It dates the file by the fake clock of package synctest.
func (w *world) touch(path string) {
	time.Sleep(time.Millisecond)
	must(w.t, os.Chtimes(path, time.Now(), time.Now()))
	w.step()
}

func (w *world) read(path string) string {
	text, err := os.ReadFile(path)
	must(w.t, err)
	return string(text)
}

// create appends text in two steps.
func (w *world) create(path, text string) {
	info, err := os.Stat(path)
	if err != nil && os.Truncate(w.freed, 0) == nil {
		must(w.t, os.Rename(w.freed, path))
	}
	cut := w.random.IntN(len(text) + 1)
	if cut == 0 && err == nil && info.Size() == 0 { // touching an empty file would look like a write and a truncation
		cut = len(text)
	}
	w.busy = path
	for _, piece := range []string{text[:cut], text[cut:]} {
		appendTo(w.t, path, piece)
		w.touch(path)
	}
	w.busy = ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// copyAndTruncate does nothing if its file has been deleted, and neither do the other steps of a rotation.
func (w *world) copyAndTruncate(from, to string) {
	if exists(from) {
		w.create(to, w.read(from))
		must(w.t, os.Truncate(from, 0))
		w.touch(from)
	}
}

func (w *world) write(path string) {
	var text strings.Builder
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		text.WriteString(w.banner)
	}
	for range 1 + w.random.IntN(3) {
		w.serial++
		fmt.Fprintf(&text, "line %d\n", w.serial)
	}
	for line := range strings.Lines(text.String()) {
		w.written[strings.TrimSpace(line)]++
	}
	w.create(path, text.String())
}

func (w *world) compress(from, to string) {
	if exists(from) {
		w.create(to, gzipped(w.read(from)))
	}
}

func (w *world) rename(from, to string) {
	if exists(from) {
		must(w.t, os.Rename(from, to))
		w.step()
	}
}

// remove loses lines if a vandal has destroyed the file's compressed copy.
func (w *world) remove(path string) {
	if w.vandal != nil {
		w.vandal.noteLossOf(path)
	}
	w.rename(path, w.freed)
}

func (w *world) archivesOf(log string) []string {
	paths, err := filepath.Glob(filepath.Join(filepath.Dir(log), "*.gz"))
	must(w.t, err)
	return paths
}

// expire removes a log's oldest archive after the source has read it, unless it is the only one.
func (w *world) expire(log string) {
	archives := w.archivesOf(log)
	if len(archives) < 2 {
		return
	}
	w.look("read")
	modified := func(path string) time.Time {
		info, err := os.Stat(path)
		must(w.t, err)
		return info.ModTime()
	}
	w.remove(slices.MinFunc(archives, func(a, b string) int { return modified(a).Compare(modified(b)) }))
}

// rollOver rotates as Logback does, which compresses in the background.
func (w *world) rollOver(log, archive string) {
	temporary := archive + "7643768542281.tmp"
	w.rename(log, temporary)
	w.write(log)
	w.compress(temporary, archive+".gz")
	w.remove(temporary)
}

func TestRotationSchemesAgainstAModel(t *testing.T) {
	forEachWorld(t, func(w *world, s scheme, seed int) {
		banners := []string{"", "started\n", strings.Repeat(strings.Repeat("#", 999)+"\n", 10)}
		w.banner = banners[seed%len(banners)]
		w.play(s)
		w.expectEachLineOnce(nil)
		w.expectProblem("")
		if strings.Contains(w.log.String(), "was deleted") {
			w.t.Errorf("rotation has caused a warning\n%s", &w.log)
		}
	})
}

// These files have no banner, because the source can't tell a file of which it has read only the banner from its successor.
func TestEveryLineArrivesOrItsLossIsReported(t *testing.T) {
	slow.Extra(t)
	forEachWorld(t, func(w *world, s scheme, _ int) {
		w.vandal = &vandal{world: w, destroyed: map[string]bool{}}
		w.play(s)
		w.expectEachLineOnce(w.vandal.destroyed)
	})
}

func TestFilesThatReturnAreNotReadAgain(t *testing.T) {
	slow.Extra(t)
	forEachWorld(t, func(w *world, s scheme, _ int) {
		w.traveler = &traveler{world: w}
		w.play(s)
		for range len(w.traveler.trips) {
			w.traveler.bringBack(0)
		}
		w.look("read")
		w.expectEachLineOnce(nil)
		w.expectProblem("")
	})
}

func forEachWorld(t *testing.T, test func(w *world, s scheme, seed int)) {
	seeds := 3
	if slow.Thorough() {
		seeds = 15
	}
	for name, scheme := range schemes {
		for seed := range seeds {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := &world{
						scene: newScene(t), random: rand.New(rand.NewPCG(uint64(seed), 0)),
						written: map[string]int{}, freed: filepath.Join(t.TempDir(), "freed"),
					}
					test(w, scheme, seed)
				})
			})
		}
	}
}

// play writes and rotates two logs, and then lets the source catch up.
func (w *world) play(s scheme) {
	t := w.t
	w.pattern = s.patterns[w.random.IntN(len(s.patterns))]
	w.restart()
	dirs := []string{"a", "b"}
	for _, dir := range dirs {
		must(t, os.Mkdir(filepath.Join(w.dir, dir), 0o700))
		if s.linked {
			must(t, os.Symlink(filepath.Join(dir, "app.log"), filepath.Join(w.dir, dir+".log")))
		}
	}
	generations := map[string]int{}
	for range 8 {
		w.interest = []float64{0, 0.2, 1}[w.random.IntN(3)]
		time.Sleep([]time.Duration{0, 2 * stampResolution, 2 * quietTime}[w.random.IntN(3)])
		w.step()
		if w.traveler != nil {
			w.traveler.act()
		}
		log := filepath.Join(w.dir, dirs[w.random.IntN(len(dirs))], "app.log")
		if w.random.IntN(2) == 0 {
			w.expire(log)
		}
		w.write(log)
		if w.random.IntN(4) > 0 {
			s.rotate(w, log, generations[log])
			generations[log]++
		}
	}
	w.look("read")
	w.look("read")
}

// expectEachLineOnce checks the delivered lines. The destroyed ones may be missing.
func (w *world) expectEachLineOnce(destroyed map[string]bool) {
	got := map[string]int{}
	for _, line := range w.out.lines {
		got[line]++
		if w.written[line] == 0 {
			w.t.Errorf("%.20q was never written", line)
		}
	}
	for line, times := range w.written {
		isExcused := got[line] == 0 && destroyed[line]
		if got[line] != times && !isExcused {
			w.t.Errorf("%.20q arrived %d times instead of %d", line, got[line], times)
		}
	}
	if w.t.Failed() {
		w.t.Fatalf("the pattern was %s\n%s", w.pattern, &w.log)
	}
}
