package file

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// traveler moves a world's files and directories out of the pattern's reach, and brings them back later. The writers carry on
// meanwhile, so they reuse the names.
type traveler struct {
	*world
	trips []trip
}

// trip is a file or directory that is away.
type trip struct {
	home, away string
	isDir      bool
}

// act may begin a trip, and may end one.
func (v *traveler) act() {
	if len(v.trips) > 0 && v.random.IntN(3) == 0 {
		v.bringBack(v.random.IntN(len(v.trips)))
	}
	paths, err := filepath.Glob(filepath.Join(v.dir, "*", "*"))
	must(v.t, err)
	if len(paths) == 0 || v.random.IntN(2) == 0 {
		return
	}
	path := paths[v.random.IntN(len(paths))]
	if v.random.IntN(3) == 0 {
		v.sendAway(filepath.Dir(path), true)
		must(v.t, os.Mkdir(filepath.Dir(path), 0o700))
	} else {
		v.sendAway(path, false)
	}
}

// sendAway lets the source catch up first, so that no line is lost if the trip never ends.
func (v *traveler) sendAway(path string, isDir bool) {
	v.look("read")
	away := filepath.Join(v.t.TempDir(), "away")
	v.trips = append(v.trips, trip{home: path, away: away, isDir: isDir})
	v.rename(path, away)
}

// bringBack ends a trip. A directory swaps places with its successor. A file whose name is taken gets a new number.
func (v *traveler) bringBack(i int) {
	back := v.trips[i]
	v.trips = slices.Delete(v.trips, i, i+1)
	switch {
	case back.isDir:
		v.sendAway(back.home, true)
	case exists(back.home):
		v.serial++
		renumbered := filepath.Join(filepath.Dir(back.home), fmt.Sprint("app.log.", 100+v.serial))
		if strings.HasSuffix(back.home, gzipExtension) {
			renumbered = compressedName(renumbered)
		}
		back.home = renumbered
	}
	v.rename(back.away, back.home)
}
