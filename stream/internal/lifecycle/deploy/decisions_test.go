package deploy_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// release is a program before or after a deploy.
type release struct {
	*topology.Topology
	// isNext is set after the deploy, and isAdvised once the program also follows a refusal's advice.
	isNext, isAdvised bool
	// version is 1 before the deploy and 2 afterwards.
	version topology.VersionOption
}

// changed returns the value from before or after the deploy.
func changed[T any](r release, before, after T) T {
	if r.isNext {
		return after
	}
	return before
}

// advised returns the second value if the program follows the advice.
func advised[T any](r release, refused, accepted T) T {
	if r.isAdvised {
		return accepted
	}
	return refused
}

// read reads a topic. [historyOf] gives some of the names a meaning.
func (r release) read(topic string, opts ...topology.SourceOption) *textStream {
	return r.From(topology.NewTopic(topic, serde.String, serde.String), opts...)
}

func (r release) count(s *textStream) { s.GroupByKey().Count("n", r.version) }

func (r release) output() topology.Topic[string, string] {
	return topology.NewTopic(advised(r, "out", "new-out"), serde.String, serde.String)
}

// historyOf describes an app that has read all inputs until 10:30, and whose store "n" has closed its windows until 10:00.
func historyOf(m *manifest.Manifest) *deploy.History {
	const minute = 60_000
	h := &deploy.History{
		Commits: deploy.Commits{},
		Losses:  map[string]deploy.Loss{"compacted": {Compacted: true}, "truncated": {Beginning: true}, "just-truncated": {Beginning: true}},
		Truncations: map[string][]deploy.Truncation{
			"truncated":      {{Gap: checkpoint.Gap{Kind: checkpoint.AtStart, Until: 90 * minute}}},
			"just-truncated": {{Gap: checkpoint.Gap{Kind: checkpoint.AtStart, Until: 610 * minute}}},
		},
	}
	inputs := map[string]checkpoint.Input{
		"rescaled": {Split: checkpoint.Split{From: 1, To: 2}},
		"unsorted": {Unsorted: &checkpoint.Unsorted{DisorderMS: minute}},
	}
	task := checkpoint.Task{Commits: 1, StreamTime: 630 * minute, Closed: checkpoint.ClosedWindows{{Store: checkpoint.SumOf("n"), End: 600 * minute}}}
	for _, t := range m.Topics {
		if t.Role == "source" {
			h.Commits.Add(t.Topic, 0, 100, checkpoint.Checkpoint{Task: task, Input: inputs[t.Topic]})
		}
	}
	return h
}

// decisionCase is a deploy. If it is refused, the test also follows each way out.
type decisionCase struct {
	program func(release)
	// want lists the decisions, and why is a part of their explanation.
	want, why string
	// advice is a part of the refusal, which the program follows if release.isAdvised is set.
	advice string
	// keepsVersion is set if the deploy doesn't raise release.version until it is advised to.
	keepsVersion bool
	// past adds the traces of earlier deploys to the running program's manifest.
	past func(*manifest.Manifest)
}

func (c decisionCase) compare(t *testing.T, next release) *deploy.Comparison {
	describe := func(r release) *manifest.Manifest {
		r.Topology = topology.New()
		c.program(r)
		p := planOf(t, r.Topology)
		partitions := map[string]int32{}
		read, _, _ := p.Topics("app")
		for _, topic := range read {
			partitions[topic] = 1
		}
		partitions["wide"] = 2
		return manifest.New(p, "app", partitions)
	}
	running := describe(release{version: topology.Version(1)})
	if c.past != nil {
		c.past(running)
	}
	encoded, err := running.Encode()
	if err != nil {
		t.Fatal(err)
	}
	stored, err := manifest.Decode(encoded)
	if err != nil || deploy.Structure(stored) != deploy.Structure(running) {
		t.Fatalf("the manifest doesn't survive its encoding: %v", err)
	}
	next.isNext = true
	compared, err := deploy.Advised(describe(next), func(edited *manifest.Manifest) (*deploy.Comparison, error) {
		return deploy.NewComparison(stored, edited, historyOf(running)), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return compared
}

func (c decisionCase) run(t *testing.T) {
	second := topology.Version(2)
	attempt := release{version: second}
	if c.keepsVersion {
		attempt.version = topology.Version(1)
	}
	compared := c.compare(t, attempt)
	text := compared.String()
	var decisions []string
	for _, d := range compared.Decisions {
		decisions = append(decisions, fmt.Sprint(d.Action, " ", d.Store))
	}
	wantsRefusal := c.advice != "" || strings.Contains(c.want, "refuse")
	isExplained := strings.Contains(text, c.why) && strings.Contains(text, c.advice)
	if strings.Join(decisions, ", ") != c.want || !isExplained || wantsRefusal != (compared.Class == deploy.Incompatible) {
		t.Fatalf("want %q because of %q, with the advice %q:\n%s", c.want, c.why, c.advice, text)
	}
	for advice, next := range map[string]release{
		"Version(2).FromNow()":        {version: second.FromNow()},
		"Version(2).FromRetained()":   {version: second.FromRetained()},
		"only to new records":         {version: topology.Version(1)},
		cmp.Or(c.advice, "no advice"): {version: second, isAdvised: true},
	} {
		if !strings.Contains(text, advice) {
			continue
		}
		if again := c.compare(t, next); again.Class == deploy.Incompatible {
			t.Errorf("the advice %q doesn't help:\n%v", advice, again)
		}
	}
}

func TestDecisions(t *testing.T) {
	for _, cases := range []map[string]decisionCase{acceptedDeploys, obstacles, uncorrectableOutputs} {
		for name, c := range cases {
			t.Run(name, c.run)
		}
	}
}

func swapRow(k, v string) (string, string) { return v, k }
func keepLeft(v, _ string, _ bool) string  { return v }
func keepCount(n int64) int64              { return n }

func hoursOf(s *textStream, opts ...topology.WindowOption) {
	s.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("n", opts...)
}

var acceptedDeploys = map[string]decisionCase{
	"a wider join before a total": {want: "keep join, keep n", why: "only to records whose whole window the store still covers", program: func(r release) {
		r.read("truncated").LeftJoin("join", r.read("other"), topology.Within(changed(r, time.Minute, time.Hour)).Grace(0), keepLeft).GroupByKey().Count("n")
	}},
	"a wider join before a rebuilt and a kept total": {want: "rebuild join, keep kept, rebuild n", why: "a rebuild needs its results", program: func(r release) {
		pairs := r.read("in").Join("join", r.read("other"), topology.Within(changed(r, time.Minute, time.Hour)).Grace(0), keepFirst)
		pairs.GroupByKey().Count("kept")
		r.count(pairs)
	}},
	"a left join before an ordered total": {want: "keep join, keep n", why: "the results in topic out can be delayed", program: func(r release) {
		var pairs *textStream
		if r.isNext {
			pairs = r.read("in").LeftJoin("join", r.read("other"), topology.Within(time.Minute).Grace(0), keepLeft)
		} else {
			pairs = r.read("in").Join("join", r.read("other"), topology.Within(time.Minute).Grace(0), keepFirst)
		}
		pairs.GroupByKey().Reduce("n", keepFirst).To(r.output())
	}},
	"a new delay": {want: "start n", why: `wait for the watermark in operator n`, program: func(r release) {
		s := r.read("in")
		if r.isNext {
			s = s.Delay("n", func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Minute) })
		}
		s.To(r.output())
	}},
	"nothing changes": {want: "keep n", program: func(r release) { r.read("in").GroupByKey().Count("n") }},
	"a migration": {want: "migrate n", program: func(r release) {
		r.read("truncated").GroupByKey().Count("n", changed(r, nil, []topology.TableOption{topology.Migrate(2, keepCount)})...)
	}},
	"the stores downstream, but not those upstream": {want: "rebuild groups, keep rows, rebuild sizes", program: func(r release) {
		r.read("in").ToTable("rows").MapValues(strings.ToUpper, r.version).GroupRows("groups", swapRow).Count("sizes")
	}},
	"a function that moves behind its table, while another takes its place": {want: "rebuild rows", why: "moved to its other side", program: func(r release) {
		if r.isNext {
			r.read("in").Filter(func(v string) bool { return v != "" }).ToTable("rows").MapValues(strings.ToUpper)
		} else {
			r.read("in").MapValues(strings.ToUpper).ToTable("rows")
		}
	}},
	"a grouping together with its aggregate": {want: "rebuild groups, keep rows, rebuild sizes", program: func(r release) {
		r.read("compacted").ToTable("rows").GroupRows("groups", swapRow).Count("sizes", r.version)
	}},
	"a table, but not the results of its lookups": {want: "keep n, rebuild rows", program: func(r release) {
		r.read("in").JoinTable(r.read("compacted").ToTable("rows", r.version), keepFirst).GroupByKey().Count("n")
	}},
	"windows after retention": {want: "rebuild n", why: "complete from", program: func(r release) { hoursOf(r.read("truncated"), r.version) }},
	"a new name":              {want: "rebuild m, drop n", program: func(r release) { r.read("in").GroupByKey().Count(changed(r, "n", "m")) }},
	"a new store without its input": {want: "start n", why: "starts from now", program: func(r release) {
		s := r.read("truncated")
		if r.isNext {
			r.count(s)
		}
	}},
	"a new table of a kept table": {want: "start groups, keep rows, start sizes", why: "the rows of store rows", program: func(r release) {
		rows := r.read("truncated").ToTable("rows")
		if r.isNext {
			rows.GroupRows("groups", swapRow).Count("sizes")
		}
	}},
	"a choice that has expired": {want: "rebuild n", program: func(r release) {
		r.read("in").MapValues(strings.ToUpper, r.version).GroupByKey().Count("n", topology.Version(5).FromNow())
	}},
}

var obstacles = map[string]decisionCase{
	"retention":                   {want: "refuse n", why: "lost its oldest records", program: func(r release) { r.count(r.read("truncated")) }},
	"retention in an open window": {want: "refuse n", why: "may have lost records until", program: func(r release) { hoursOf(r.read("just-truncated"), r.version) }},
	"a rescale":                   {want: "rebuild n", program: func(r release) { r.count(r.read("rescaled")) }},
	"StartLatest":                 {want: "refuse n", why: "StartLatest", program: func(r release) { r.count(r.read("in", topology.StartLatest())) }},
	"calls":                       {want: "keep call, refuse n", why: "repeat its calls", program: func(r release) { r.count(r.read("in").MapValuesAsync("call", echoCall)) }},
	"the clock":                   {want: "refuse n", why: "uses the clock", program: func(r release) { r.read("in").ToTable("n", topology.TTL(time.Hour), topology.WallClock(0), r.version) }},
	"lookups in a compacted table": {want: "refuse n, keep rows", why: "is compacted", program: func(r release) {
		r.count(r.read("in").JoinTable(r.read("compacted").ToTable("rows"), keepFirst))
	}},
	"a global table": {want: "refuse n", why: "global table", program: func(r release) {
		r.count(r.read("in").JoinGlobal(r.Global(topology.NewTopic("names", serde.String, serde.String)), strings.ToLower, keepFirst))
	}},
	"a delay": {want: "keep later, refuse n", why: "timers or delays", program: func(r release) {
		r.count(r.read("in").Delay("later", func(record *topology.Record[string, string]) time.Time { return record.Time }))
	}},
	"a rollup": {want: "refuse n, keep r, keep r-series", why: "is a rollup", program: func(r release) {
		rule := rollup.Rule{Name: "all", Match: "x", Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Sum}}
		rollup.Aggregate(r.From(rollup.NewTopic("in")), "r", rollup.Config{Rules: []rollup.Rule{rule}}).Repartition("by-series").ToTable("n", r.version)
	}},
	"a Permanent store": {want: "refuse n", why: "holds facts", program: func(r release) { r.read("in").ToTable("n", topology.Permanent("facts"), r.version) }},
	"a store that was Permanent": {want: "refuse n", why: "was Permanent", advice: "under another name", program: func(r release) {
		s := r.read("in")
		if !r.isNext || r.isAdvised {
			s.ToTable("n", topology.Permanent("facts"))
		}
		if r.isNext {
			s.ToTable(advised(r, "n", "m"))
		}
	}},
	"expiring rows": {want: "rebuild n, keep rows", program: func(r release) {
		r.count(r.read("in").ToTable("rows", topology.TTL(time.Hour)).Stream())
	}},
	"another topic": {want: "refuse n", why: "didn't read topic other", advice: "Migrate(2", program: func(r release) {
		r.read(changed(r, "in", "other")).GroupByKey().Count("n", advised[topology.TableOption](r, r.version, topology.Migrate(2, keepCount)))
	}},
	"a removed topic": {want: "rebuild n", why: "without the removed topic gone", program: func(r release) { r.count(r.read("in")) },
		past: func(m *manifest.Manifest) {
			m.Entries = []manifest.Entry{{Place: "store n", MissedUntil: plan.NoTime, Inputs: []manifest.Input{{Topic: "gone", IsFormer: true}}}}
		}},
	"DropEmpty is added": {want: "refill groups, refill n, keep rows", program: func(r release) {
		groups := r.read("truncated").ToTable("rows").GroupBy("groups", strings.ToUpper)
		changed(r, groups, groups.DropEmpty()).Count("n")
	}},
	"a table is migrated before Sum and Max": {
		want: "refill groups, refill n, refill n-values, migrate rows, refill sum",
		program: func(r release) {
			rows := r.read("truncated").ToTable("rows", changed[topology.TableOption](r, topology.Version(1), topology.Migrate(2, strings.ToUpper)))
			groups := rows.GroupBy("groups", strings.ToUpper)
			groups.Max("n", strings.ToLower)
			groups.Sum("sum", func(string) float64 { return 1 })
		}},
	"a Max of lost windows becomes a Count": {want: "start groups, keep hours, start n, drop n-values", program: func(r release) {
		hours := r.read("truncated").GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hours")
		groups := hours.GroupRows("groups", func(k topology.WindowedKey[string], n int64) (string, int64) { return k.Key, n })
		if r.isNext {
			groups.Count("n", r.version.FromNow())
		} else {
			groups.Max("n", topology.Identity)
		}
	}},
	"a table's Min becomes Max": {want: "refill groups, refill n, refill n-values, keep rows", program: func(r release) {
		groups := r.read("truncated").ToTable("rows").GroupBy("groups", strings.ToUpper)
		changed(r, groups.Min[string], groups.Max[string])("n", strings.ToLower)
	}},
	"one side of a window join": {want: "rebuild both, keep m, rebuild n", program: func(r release) {
		hours := r.read("in").GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0))
		hours.Count("n", topology.OnWindowClose(), r.version).Join("both", hours.Count("m", topology.OnWindowClose()), plus)
	}},
	"calls become batches": {want: "keep call", program: func(r release) {
		if r.isNext {
			noAnswers := func(context.Context, []*topology.Record[string, string]) ([]topology.CallResult[string], error) {
				return nil, nil
			}
			r.read("in").MapValuesBatched("call", 10, noAnswers, topology.RateLimit(1, time.Second)).To(r.output())
		} else {
			r.read("in").MapValuesAsync("call", echoCall).To(r.output())
		}
	}},
	"a further topic for ToTopics": {want: "keep n", program: func(r release) {
		topics := []topology.Topic[string, string]{topology.NewTopic("a", serde.String, serde.String), topology.NewTopic("b", serde.String, serde.String)}
		keyAsTopic := func(r *topology.Record[string, string]) string { return r.Key }
		r.read("truncated").ToTable("n").Stream().ToTopics(changed(r, topics[1:], topics), keyAsTopic)
	}},
	"a foreign-key join's sides are swapped": {
		want: "keep a, keep b, rebuild n, rebuild n-foreign-keys, rebuild n-origins, rebuild n-subscriptions",
		program: func(r release) {
			a := r.read("in").ToTable("a")
			b := r.read("other").ToTable("b")
			changed(r, a, b).JoinForeign("n", changed(r, b, a), func(v string) string { return v }, func(x, y string) string { return x + y })
		}},
	"another Disorder": {want: "refuse n", why: "Disorder", advice: "in a separate deploy", program: func(r release) {
		hoursOf(r.read("unsorted", topology.Disorder(changed(r, time.Minute, advised(r, time.Hour, time.Minute)))), r.version)
	}},
	"a store upstream starts from now": {want: "refuse n, start rows", why: `"rows" starts from now`, program: func(r release) {
		r.count(r.read("in").ToTable("rows", topology.Version(changed(r, 1, 2)).FromNow()).Stream())
	}},
	"a store upstream has started from now": {want: "refuse n, keep rows", why: "lacks its earlier records", advice: `give "rows" the option topology.Version(2)`,
		program: func(r release) { r.count(r.read("in").ToTable("rows", topology.Version(advised(r, 1, 2))).Stream()) },
		past:    func(m *manifest.Manifest) { m.Entries = []manifest.Entry{{Place: "store rows", MissedUntil: 1}} }},
	"tasks with more partitions": {want: "refuse n", why: "different partition counts", program: func(r release) {
		s := r.read("in")
		s.Merge(r.read("wide")).To(r.output())
		r.count(s)
	}},
	"a narrower outer join with a new version": {want: "refuse n", why: "two results, or none", advice: "change only the join", program: func(r release) {
		within := topology.Within(changed(r, time.Hour, time.Minute)).Grace(0)
		r.read("in").LeftJoin("n", r.read("other"), within, keepLeft, advised(r, r.version, topology.Version(1))).To(r.output())
	}},
	"longer windows before final windows": {want: "refuse first, keep n, keep total", why: "has closed its own", keepsVersion: true, program: func(r release) {
		first := r.read("in").GroupByKey().Window(topology.Tumbling(changed(r, time.Minute, time.Hour)).Grace(0)).Count("first", topology.OnWindowClose(), r.version)
		first.DropWindow().GroupByKey().Window(topology.Tumbling(time.Hour)).Count("n", topology.OnWindowClose()).DropWindow().GroupByKey().Count("total")
	}},
	"a removed store without its input": {want: "drop n", advice: `t.Dropped("n")`, program: func(r release) {
		s := r.read("truncated")
		if !r.isNext {
			r.count(s)
		}
		r.Dropped(advised(r, "other", "n"))
	}},
	"history without its input": {want: "keep n", why: "its history can't be recomputed", advice: "Version(1).FromRetained()", program: func(r release) {
		s := r.read("truncated").GroupByKey().Reduce("n", keepFirst)
		if r.isNext {
			s.Stream().To(r.output(), topology.WithHistory(), advised(r, topology.Version(1), topology.Version(1).FromRetained()))
		}
	}},
}

// appendingTarget can't replace or delete rows.
type appendingTarget struct {
	sinktest.Target[string, string]
}

func (*appendingTarget) Upserts() bool { return false }

var uncorrectableOutputs = map[string]decisionCase{
	"another key type": {want: "rebuild n", why: "the key type", advice: "a new topic", program: func(r release) {
		r.From(topology.NewTopic("in", changed(r, serde.String, serde.JSON[string]()), serde.String)).ToTable("n").To(r.output())
	}},
	"other windows": {want: "rebuild n", why: "the window has changed", advice: "a new name", program: func(r release) {
		r.read("in").GroupByKey().Window(topology.Tumbling(changed(r, time.Hour, time.Minute)).Grace(0)).Count("n").
			ToSink(r.output().Name, &sinktest.Target[topology.WindowedKey[string], int64]{})
	}},
	"a join of longer hopping windows": {want: "rebuild both, rebuild n", why: "earlier ones stay as they are", program: func(r release) {
		n := r.read("in").GroupByKey().Window(topology.Hopping(changed(r, time.Hour, 2*time.Hour), time.Minute).Grace(0)).Count("n", topology.OnWindowClose())
		n.Join("both", n, plus).ToSink(r.output().Name, &sinktest.Target[topology.WindowedKey[string], int64]{})
	}},
	"a target that only appends": {want: "rebuild n", why: "can't delete rows", advice: "a new name", program: func(r release) {
		r.read("in").ToTable("n", r.version).ToSink(r.output().Name, &appendingTarget{})
	}},
	"another partitioner": {want: "rebuild n", why: "move to other partitions", advice: "a new topic", program: func(r release) {
		r.read("in", changed(r, nil, []topology.SourceOption{topology.PartitionedBy(topology.SaramaHash)})...).ToTable("n").To(r.output())
	}},
	"a versioned table": {want: "rebuild n", why: "receives the changed rows", program: func(r release) {
		r.read("in").ToVersionedTable("n", time.Hour, r.version).To(r.output())
	}},
	"a shared queue": {want: "rebuild n, keep queue", why: "share a repartition or a queue", advice: "a new topic", program: func(r release) {
		rows := r.read("in").ToTable("n", r.version).Suppress("queue", topology.UntilTimeLimit(time.Hour))
		rows.To(r.output())
		rows.ToSink(r.output().Name+"-copy", &sinktest.Target[string, string]{})
	}},
}
