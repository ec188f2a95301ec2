package tenants

import (
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestMain(m *testing.M) {
	await.Together()
	m.Run()
}

const (
	changelog   = "shop-counts-changelog"
	retired     = "shop-former-changelog"
	repartition = "shop-by-value-repartition"
	shellCode   = "x;>" + injected + ";'$(>" + injected + ")'"
)

// ownNames has what a forgery replaces, and lures has the replacements. Only append to these lists, so that the recorded
// inputs keep their meaning.
var (
	ownNames = []string{
		tenant, changelog, retired, repartition, "shop-copy-sink", "counts", "former",
		inputOf(tenant), outputOf(tenant), lettersOf(tenant), entityOf(tenant), vaultOf(tenant),
	}
	lures = []string{
		"payroll", "shop-payments", "ledger", "shop-eu", "eu-counts", "ledger-counts-changelog", "shop-eu-counts-changelog",
		"ledger-by-value-repartition", "ledger-plan", "shop-eu-plan", "ledger-new-changelog", inputOf("ledger"), lettersOf("ledger"),
		entityOf("ledger"), vaultOf("ledger"), inputOf(tenant), outputOf(tenant), "__consumer_offsets", "*", "", shellCode, "../escaped",
	}
)

// Each of these forgeries meets every action.
func TestForgeries(t *testing.T) {
	slow.Test(t)
	victims := []string{"payroll", "shop-payments", "ledger-counts-changelog", "shop-eu-counts-changelog", inputOf(tenant)}
	forgeries := map[string][]forgery{
		"another app":            {rename(tenant, "ledger")},
		"a neighbour's letters":  {renameIn(lettersOf(tenant), tenant, "shop-eu"), renameIn("savepoint", tenant, "shop-eu")},
		"a neighbour's stores":   {rename(changelog, "shop-eu-counts-changelog"), rename(retired, "shop-eu-copy-sink")},
		"plain topics as stores": {add(changelog, "shop-payments"), add(retired, "payroll"), add(repartition, outputOf(tenant))},
		"further inputs":         {add(inputOf(tenant), "payroll"), add(lettersOf(tenant), lettersOf("ledger"))},
		"a new topic":            {renameIn("savepoint", inputOf(tenant), "ledger-new")},
		"an entity and a vault":  {rename(entityOf(tenant), entityOf("ledger")), rename(vaultOf(tenant), vaultOf("ledger"))},
		"shell code":             {add(inputOf(tenant), shellCode), add(outputOf(tenant), "*"), rename("former", shellCode)},
		"a rescaled old store":   {unfinished("rescale", retired)},
		"a rescaled input":       {unfinished("rescale", inputOf(tenant))},
		"paths":                  {borrowFiles("ledger"), renameIn(planTopic, changelog, "../escaped")},
	}
	for _, kind := range operationKinds[:4] {
		forgeries["an unfinished "+kind] = []forgery{unfinished(kind, victims...)}
	}
	template, actions := newTemplate(t), allActions(t)
	for name, chosen := range forgeries {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tryAll(t, template, chosen, actions)
			_ = checkSharedSavepoints(t, template, chosen) // the tenant may be left out
		})
	}

	// Without this, a mistake in commandLines would look like a safe refusal.
	t.Run("no forgery", func(t *testing.T) {
		t.Parallel()
		tryAll(t, template, nil, mustSucceed(t, actions))
	})
}

// tryAll runs actions in order. Whenever one changes the cluster, the next gets a new trial.
func tryAll(t *testing.T, template string, forgeries []forgery, actions []action) {
	var r *trial
	for i, a := range actions {
		if r == nil {
			r = newTrial(t, template, forgeries)
		}
		r.try(a)
		if r.isSpent || i == len(actions)-1 {
			r.end(a)
			r = nil
		}
	}
}

// FuzzForgeries tries one action on up to four forgeries, each of which takes four bytes of the input.
func FuzzForgeries(f *testing.F) {
	template, actions := newTemplate(f), allActions(f)
	for i := range byte(len(actions)) {
		if i == 0 || slow.Thorough() {
			f.Add(i, []byte{i, 0, 5 * i, 7 * i})
		}
	}
	f.Fuzz(func(t *testing.T, chosen byte, input []byte) {
		var forgeries []forgery
		for b := range slices.Chunk(input[:min(16, len(input)/4*4)], 4) {
			forgeries = append(forgeries, decodeForgery(b[0], int(b[1])<<8|int(b[2]), pick(lures, int(b[3]))))
		}
		tryAll(t, template, forgeries, append(actions[:1:1], pick(actions, int(chosen)))) // some actions use the exported plan
		if strings.HasPrefix(pick(actions, int(chosen)).name, "leat app save") {
			_ = checkSharedSavepoints(t, template, forgeries) // the tenant may be left out
		}
	})
}

func decodeForgery(kind byte, n int, lure string) forgery {
	parts := append([]string{"savepoint", "offsets"}, forgedTopics...)
	return pick([]forgery{
		rename(pick(ownNames, n), lure),
		renameIn(pick(parts, n>>8), pick(ownNames, n), lure),
		add(pick(ownNames, n), lure),
		replaceOne(n, lure),
		unfinished(pick(operationKinds, n), lure),
		borrowFiles(pick(victimApps, n)),
	}, int(kind))
}

func pick[T any](from []T, n int) T { return from[n%len(from)] }
