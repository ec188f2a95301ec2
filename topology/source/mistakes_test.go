package source_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
)

type invalid struct{ list }

func (invalid) Validate() error { return errors.New("the URL is empty") }

func TestBuildReportsMistakes(t *testing.T) {
	for want, declare := range map[string]func(*topology.Topology){
		"the source is nil": func(t *topology.Topology) { t.TableFromSource[int, string]("a", nil) },
		"the URL is empty":  func(t *topology.Topology) { t.TableFromSource("a", invalid{}) },
		"remove Retention":  func(t *topology.Topology) { t.TableFromSource("a", list{}, topology.Retention(time.Hour)) },
		"remove the option": func(t *topology.Topology) { t.FromSource("a", list{}, topology.LoadFirst()).ToTable("b") },
		"read it once":      func(t *topology.Topology) { t.FromSource("a", list{}).Merge(t.FromSource("a", list{})).ToTable("b") },
	} {
		top := topology.New()
		declare(top)
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want one with %q", err, want)
		}
	}
}
