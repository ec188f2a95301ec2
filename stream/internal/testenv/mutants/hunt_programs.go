package main

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// programs hunts a mutant with generated programs, which run in memory.
type programs struct{}

// mostPrograms is the maximum number of programs to try per mutant.
const mostPrograms = 20_000

func (programs) hunt(r *runner, mutant string) (string, error) {
	for n := range uint64(mostPrograms) {
		seed := r.firstSeed + n
		if err := programCatches(seed, mutant); err != nil {
			return fmt.Sprintf("program %d (seed %d): %.120s", n+1, seed, strings.Join(strings.Fields(err.Error()), " ")), nil
		}
	}
	return "", fmt.Errorf("NOT CAUGHT by %d programs", mostPrograms)
}

func (programs) measure(r *runner, mutant string, count int) string {
	caught := 0
	for n := range uint64(count) {
		if programCatches(r.firstSeed+n, mutant) != nil {
			caught++
		}
	}
	return fmt.Sprintf("caught by %d of %d programs", caught, count)
}

// programCatches runs the program generated from seed. It returns the program's error if the program fails with the
// mutant but passes without it.
func programCatches(seed uint64, mutant string) error {
	c := generate.ForMemory(seed)
	switchOff := switchOn(mutant)
	err := c.Check()
	switchOff()
	if !generate.Failed(err) || c.Check() != nil {
		return nil
	}
	return err
}
