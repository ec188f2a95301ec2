package eventsource_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

var (
	protectedTopics   = []string{"accounts-events", "accounts-catalog", "accounts-decided", "accounts-pending"}
	unprotectedTopics = []string{"accounts-outcomes", "accounts-commands", "bank-plan", "bank-accounts-states-changelog", "bank-counts-changelog"}
)

// Whichever topics a wildcard deletes, an operator who follows the messages must end with all events and a correct
// projection, and must have been told if pending work is lost.
func TestAnySetOfDeletedTopicsIsRecovered(t *testing.T) {
	slow.Extra(t)
	all := slices.Concat(protectedTopics, unprotectedTopics)
	deletions := [][]string{all, unprotectedTopics}
	for seed := range slow.Rounds[uint64](0, 40) {
		random := rand.New(rand.NewPCG(seed, 0))
		deletions = append(deletions, slices.DeleteFunc(slices.Clone(all), func(string) bool { return random.IntN(2) == 0 }))
	}
	for _, deleted := range deletions {
		t.Run(strings.Join(deleted, ","), func(t *testing.T) {
			c := newCluster(t)
			dataDir := t.TempDir()
			stateDir := filepath.Join(dataDir, "cluster-"+strings.ReplaceAll(c.config.Bootstrap[0], ":", "_"), "state") // as package program names it
			entity := plainWallets(eventsource.Partitions(2))
			top := topologyOf(entity)
			counts := top.From(entity.Events()).GroupByKey().Count("counts")
			payAll := func(want int64) {
				p := c.runProcess(c.prepare("bank", stateDir, top))
				defer p.stop()
				wallets := c.client(entity, nil)
				c.forEachKey(func(key string) error {
					reply, sendErr := wallets.Send(c.ctx, key, Paid{1})
					count, _, err := p.Table(counts).Get(c.ctx, key, stream.After(reply.Position))
					if err = cmp.Or(sendErr, err); err == nil && (reply.Version != want || count != want) {
						err = fmt.Errorf("%s has version %d and the count %d, want %d", key, reply.Version, count, want)
					}
					return err
				})
			}
			payAll(1)
			c.deleteTopics(deleted...)
			told := c.followAdvice(top, dataDir)
			t.Log(told)
			if slices.Contains(deleted, "accounts-pending") && !strings.Contains(told, "pending timeouts") {
				t.Error("no message says that pending work is lost")
			}
			payAll(2)
		})
	}
}

var topicsToDelete = regexp.MustCompile(`(?:leat topic delete |deleting those of the topics \[)([\w -]+)`)

// followAdvice does what the program's refusals say until it starts, and returns all of them.
func (c *cluster) followAdvice(top *topology.Topology, dataDir string) (told string) {
	run := func(args ...string) (refusal string) {
		if _, err := c.runTopology(top, append(args, "--data-dir", dataDir)...); err != nil {
			refusal = err.Error() + "\n"
		}
		told += refusal
		return refusal
	}
	for range 5 {
		switch refusal := run("--until-end"); {
		case refusal == "":
			return told
		case strings.Contains(refusal, "`--export-events"):
			file := "accounts=" + filepath.Join(c.t.TempDir(), "events")
			run("--export-events", file)
			if strings.Contains(run("--import-events", file), "--accept-lost-records") {
				run("--import-events", file, "--accept-lost-records")
			}
		case strings.Contains(refusal, "`--import-events"):
			run(c.quotedCommand(refusal, "--import-events")...)
		case topicsToDelete.MatchString(refusal):
			existing, err := c.admin.Topics(c.ctx, strings.Fields(topicsToDelete.FindStringSubmatch(refusal)[1])...)
			c.must(err)
			c.deleteTopics(slices.Collect(maps.Keys(existing))...)
			fallthrough
		case strings.Contains(refusal, "leat app reset"):
			told += fmt.Sprintln("reset:", c.resetApp("bank"))
		}
	}
	c.t.Fatalf("the advice leads nowhere:\n%s", told)
	return told
}
