package deploy_test

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// running is a manifest that has something of everything.
func running() *manifest.Manifest {
	windows := func() *plan.Windows {
		return &plan.Windows{Kind: "hopping", SizeMS: 60_000, AdvanceMS: 10_000, GraceMS: 5_000, OnClose: true}
	}
	return &manifest.Manifest{
		Format: manifest.Format, App: "shop",
		Topics: []manifest.Topic{
			{Topic: "orders", Operator: "orders", Role: "source", Key: "string", Value: "json(main.Order)", Partitions: 4},
			{Topic: "totals", Operator: "totals-out", Role: "sink", Key: "string", Value: "int64", Partitions: 4},
		},
		Operators: []manifest.Operator{
			{Name: "by-user", KindLabel: "group-by", Inputs: []string{"orders"}},
			{Name: "by-user.repartition", KindLabel: "repartition", Properties: prop.Properties{Role: prop.Repartition}, Inputs: []string{"by-user"}, Topic: "by-user"},
			{Name: "big", KindLabel: "filter", Inputs: []string{"orders"}},
			{Name: "joined", KindLabel: "join-streams", Store: "joined", Windows: &plan.Windows{Kind: "join", BeforeMS: 1000, AfterMS: 1000}},
			{Name: "orders", KindLabel: "from", Properties: prop.Properties{Role: prop.Source}, Topic: "orders"},
			{Name: "rate", KindLabel: "aggregate", Store: "rate", Windows: windows()},
			{Name: "totals", KindLabel: "count", Store: "totals"},
			{Name: "totals-out", KindLabel: "to", Properties: prop.Properties{Role: prop.Sink}, Topic: "totals"},
		},
		Stores: []manifest.Store{
			{Name: "joined", Operator: "joined", KindLabel: "join-streams", Kind: "window", Key: "string", Value: "joined(string,string)",
				WindowSizeMS: 500, RetentionMS: 3000, Windows: &plan.Windows{Kind: "join", BeforeMS: 1000, AfterMS: 1000}, Changelog: "shop-joined-changelog", Partitions: 4},
			{Name: "rate", Operator: "rate", KindLabel: "aggregate", Kind: "window", Key: "string", Value: "json(main.Rate)",
				WindowSizeMS: 60_000, RetentionMS: 65_000, Windows: windows(), Changelog: "shop-rate-changelog", Partitions: 4},
			{Name: "totals", Operator: "totals", KindLabel: "count", Kind: "key-value", Key: "string", Value: "int64",
				Holds: prop.HoldsNothing, Changelog: "shop-totals-changelog", Partitions: 4},
		},
		Repartitions: []manifest.Topic{{Topic: "shop-by-user-repartition", Operator: "by-user", Key: "string", Value: "json(main.Order)", Partitions: 4}},
	}
}

// compare has no history, so it refuses each rebuild. It leaves out the drain that some changes need.
func compare(old, new *manifest.Manifest) []deploy.Difference {
	return slices.DeleteFunc(deploy.Compare(old, new), func(d deploy.Difference) bool { return strings.Contains(d.What, "must be drained") })
}

func TestCompare(t *testing.T) {
	store := func(i int, change func(*manifest.Store)) func(old, new *manifest.Manifest) {
		return func(_, new *manifest.Manifest) { change(&new.Stores[i]) }
	}
	const (
		joined = 0
		rate   = 1
		totals = 2
	)
	for _, test := range []struct {
		name   string
		change func(old, new *manifest.Manifest)
		// want are the classes, each with a part of the line.
		want []string
	}{
		{"nothing", func(_, _ *manifest.Manifest) {}, nil},
		{"key serde", store(totals, func(s *manifest.Store) { s.Key = "int64" }),
			[]string{`incompatible: operator "totals": store "totals": the serde of its keys changed from string to int64`}},
		{"value serde", store(totals, func(s *manifest.Store) { s.Value = "string" }), []string{`incompatible: operator "totals": store "totals": the serde of its values`}},
		{"store kind", store(totals, func(s *manifest.Store) { s.Kind = "window" }), []string{`incompatible: operator "totals": store "totals": the kind changed from key-value to window`}},
		{"versioned now", store(totals, func(s *manifest.Store) {
			s.Kind = "versioned"
			s.KindLabel = "to-versioned-table"
			s.Layout = "versions"
			s.RetentionMS = 60_000
		}), []string{`incompatible: operator "totals": store "totals": the operator changed from count to to-versioned-table`}},
		{"longer history", func(old, new *manifest.Manifest) {
			old.Stores[totals].Kind = "versioned"
			old.Stores[totals].RetentionMS = 60_000
			new.Stores[totals].Kind = "versioned"
			new.Stores[totals].RetentionMS = 90_000
		}, []string{`safe: operator "totals": store "totals": the history changed from 1m0s to 1m30s: versions that have been deleted won't return`}},
		{"shorter history", func(old, new *manifest.Manifest) {
			old.Stores[totals].Kind = "versioned"
			old.Stores[totals].RetentionMS = 60_000
			new.Stores[totals].Kind = "versioned"
			new.Stores[totals].RetentionMS = 30_000
		}, []string{`safe: operator "totals": store "totals": the history changed from 1m0s to 30s`}},
		{"operator kind of the same layout", store(totals, func(s *manifest.Store) { s.KindLabel = "aggregate" }), []string{`safe: operator "totals": store "totals": the operator`}},
		{"operator kind of another layout", store(totals, func(s *manifest.Store) {
			s.KindLabel = "suppress"
			s.Layout = "suppress"
		}), []string{`incompatible: operator "totals": store "totals": the operator`}},
		{"partitions", store(totals, func(s *manifest.Store) { s.Partitions = 8 }), []string{`incompatible: operator "totals": store "totals": its partition count changed from 4 to 8`}},
		{"partitions not known", store(totals, func(s *manifest.Store) { s.Partitions = 0 }), nil},
		{"no changelog any more", store(totals, func(s *manifest.Store) { s.Changelog = "" }), []string{`incompatible: operator "totals": store "totals": its changelog changed from shop-totals-changelog to none`}},
		{"window size", store(rate, func(s *manifest.Store) {
			s.Windows.SizeMS = 30_000
			s.WindowSizeMS = 30_000
		}),
			[]string{`incompatible: operator "rate": store "rate": the window changed from hopping 1m0s every 10s to hopping 30s every 10s`}},
		{"window advance", store(rate, func(s *manifest.Store) { s.Windows.AdvanceMS = 60_000 }), []string{`incompatible: operator "rate": store "rate": the window`}},
		{"window kind", store(rate, func(s *manifest.Store) { s.Windows = &plan.Windows{Kind: "session", GapMS: 1000} }),
			[]string{"incompatible: "}},
		{"session gap", func(old, new *manifest.Manifest) {
			old.Stores[rate].Windows = &plan.Windows{Kind: "session", GapMS: 1000}
			new.Stores[rate].Windows = &plan.Windows{Kind: "session", GapMS: 2000}
		}, []string{`incompatible: operator "rate": store "rate": the window changed from session gap 1s to session gap 2s`}},
		{"no windows any more", store(rate, func(s *manifest.Store) { s.Windows = nil }), []string{"incompatible: "}},
		{"grace on close", store(rate, func(s *manifest.Store) { s.Windows.GraceMS = 0 }), []string{`safe: operator "rate": store "rate": the grace changed from 5s to 0s`}},
		{"grace on update", func(old, new *manifest.Manifest) {
			old.Stores[rate].Windows.OnClose = false
			new.Stores[rate].Windows.OnClose = false
			new.Stores[rate].Windows.GraceMS = 0
		}, []string{`safe: operator "rate": store "rate": the grace`}},
		{"emission", store(rate, func(s *manifest.Store) { s.Windows.OnClose = false }), []string{`incompatible: operator "rate": store "rate": emission on close`}},
		{"longer retention", store(rate, func(s *manifest.Store) { s.RetentionMS++ }), []string{`safe: operator "rate": store "rate": the retention changed from 1m5s to 1m5.001s`}},
		{"shorter retention", store(rate, func(s *manifest.Store) { s.RetentionMS-- }), []string{`safe: operator "rate": store "rate": the retention`}},
		{"join windows", store(joined, func(s *manifest.Store) { s.Windows.AfterMS = 2000 }), []string{
			`safe: operator "joined": store "joined": the window changed from join within 1s before and 1s after to join within 1s before and 2s after`,
			`safe: operator "joined": store "joined": the wider window applies only to records whose whole window the store still covers`,
		}},
		{"join windows with other rows", store(joined, func(s *manifest.Store) { s.WindowSizeMS = 750 }), nil},
		{"left join windows", func(old, new *manifest.Manifest) {
			old.Stores[joined].Windows.OnClose = true
			new.Stores[joined].Windows.OnClose = true
			new.Stores[joined].Windows.AfterMS = 500
		}, []string{`safe: operator "joined": store "joined": the window`}},
		{"renamed with Formerly", func(_, new *manifest.Manifest) {
			new.Stores[totals].Operator = "sums"
			new.Operators[6].Name = "sums"
			new.Operators[6].Formerly = "totals"
			new.Repartitions[0].Operator = "by-customer"
			new.Operators[0].Name = "by-customer"
			new.Operators[1].Name = "by-customer.repartition"
		}, []string{`safe: operator "sums": store "totals": the operator's name changed from totals to sums`,
			`safe: operator "by-customer": repartition topic shop-by-user-repartition: the operator's name changed from by-user to by-customer`}},
		{"renamed without", func(_, new *manifest.Manifest) {
			new.Stores[totals].Name = "sums"
			new.Stores[totals].Operator = "sums"
			new.Stores[totals].Changelog = "shop-sums-changelog"
			new.Operators[6].Name = "sums"
			new.Operators[6].Store = "sums"
		}, []string{`new: operator "sums": store "sums": new`, `orphaned: operator "totals": store "totals": removed`,
			`incompatible: operator "totals": store "totals": it was removed, but couldn't be rebuilt later`}},
		{"second store of a foreign-key join gone", func(old, _ *manifest.Manifest) {
			old.Stores = append(old.Stores, manifest.Store{Name: "x-subscriptions", Operator: "x.subscribers", Suffix: "-subscriptions", Changelog: "shop-x-subscriptions-changelog"})
		}, []string{`orphaned: operator "x.subscribers": store "x-subscriptions": removed`}},
		{"a store is back", func(old, _ *manifest.Manifest) {
			old.RetiredStores = old.Stores[totals:]
			old.Stores = old.Stores[:totals]
		},
			[]string{`new: operator "totals": store "totals": re-added`}},
		{"a store is back and is another", func(old, new *manifest.Manifest) {
			old.RetiredStores = old.Stores[totals:]
			old.Stores = old.Stores[:totals]
			new.Stores[totals].Value = "string"
		}, []string{`new: operator "totals": store "totals": the serde of its values`}},
		{"repartition serdes", func(_, new *manifest.Manifest) {
			new.Repartitions[0].Key = "int64"
			new.Repartitions[0].Value = "bytes"
		},
			[]string{`safe: operator "by-user": repartition topic shop-by-user-repartition: the serde of its keys changed from string to int64: the program that you are replacing must finish`, "safe: "}},
		{"repartition partitions", func(_, new *manifest.Manifest) { new.Repartitions[0].Partitions = 5 },
			[]string{`incompatible: operator "by-user": repartition topic shop-by-user-repartition: its partition count changed from 4 to 5`}},
		{"a repartition less", func(_, new *manifest.Manifest) {
			new.Repartitions = nil
			new.Operators = new.Operators[2:]
		},
			[]string{`orphaned: operator "by-user": repartition topic shop-by-user-repartition is not used any more`}},
		{"a repartition more", func(old, _ *manifest.Manifest) {
			old.Repartitions = nil
			old.Operators = old.Operators[2:]
		},
			[]string{`new: operator "by-user": repartition topic shop-by-user-repartition is new`}},
		{"a repartition is back and is another", func(old, new *manifest.Manifest) {
			old.RetiredRepartitions = old.Repartitions
			old.Repartitions = nil
			new.Repartitions[0].Value = "bytes"
		}, []string{`safe: operator "by-user": repartition topic shop-by-user-repartition: the serde of its values`}},
		{"a topic less", func(_, new *manifest.Manifest) {
			new.Topics = new.Topics[:1]
			new.Operators = new.Operators[:7]
		},
			[]string{`safe: operator "totals-out": topic totals is no longer written`}},
		{"a topic more", func(old, _ *manifest.Manifest) {
			old.Topics = old.Topics[1:]
			old.Operators = slices.Delete(old.Operators, 4, 5)
		},
			[]string{`new: operator "orders": topic orders is now read`}},
		{"a topic's serde and partitions", func(_, new *manifest.Manifest) {
			new.Topics[0].Value = "bytes"
			new.Topics[0].Partitions = 8
		},
			[]string{`safe: operator "orders": topic orders: the serde of its values`, `safe: operator "orders": topic orders: its partition count changed from 4 to 8`}},
		{"another partitioner", func(old, new *manifest.Manifest) {
			old.Operators[6].Inputs = []string{"big"}
			new.Topics[0].Partitioner = record.SaramaHash
		}, []string{`incompatible: operator "totals": store "totals": PartitionedBy moves the keys`}},
		{"another partitioner before a repartition", func(old, new *manifest.Manifest) {
			old.Operators[6].Inputs = []string{"by-user.repartition"}
			new.Topics[0].Partitioner = record.SaramaHash
		}, nil},
		{"a filter more", func(old, _ *manifest.Manifest) { old.Operators = slices.Delete(old.Operators, 2, 3) }, []string{`safe: operator "big": only operators without durable state`}},
		{"a filter less", func(_, new *manifest.Manifest) { new.Operators = slices.Delete(new.Operators, 2, 3) }, []string{`safe: operator "big": only operators without durable state`}},
		{"another operator of the name", func(_, new *manifest.Manifest) { new.Operators[2].KindLabel = "peek" }, []string{`safe: operator "big": only operators without durable state`}},
	} {
		t.Run(test.name, func(t *testing.T) {
			old, new := running(), running()
			test.change(old, new)
			got := compare(old, new)
			for i := range max(len(got), len(test.want)) {
				switch {
				case i >= len(got):
					t.Errorf("missing %s", test.want[i])
				case i >= len(test.want):
					t.Errorf("too much: %s", got[i])
				case !strings.HasPrefix(got[i].String(), test.want[i]):
					t.Errorf("got  %s\nwant %s", got[i], test.want[i])
				}
			}
			if again := compare(old, new); !reflect.DeepEqual(got, again) {
				t.Errorf("compared again: %v", again)
			}
		})
	}
}

func TestClassOf(t *testing.T) {
	of := func(classes ...deploy.Class) deploy.Class {
		var differences []deploy.Difference
		for _, c := range classes {
			differences = append(differences, deploy.Difference{Class: c})
		}
		return deploy.ClassOf(differences)
	}
	for _, test := range []struct{ got, want deploy.Class }{
		{of(), deploy.Safe}, {of(deploy.New, deploy.Safe), deploy.New}, {of(deploy.Orphaned, deploy.New), deploy.Orphaned},
		{of(deploy.Safe, deploy.Incompatible, deploy.Orphaned), deploy.Incompatible},
	} {
		if test.got != test.want {
			t.Errorf("got %s, want %s", test.got, test.want)
		}
	}
}

// The manifest remembers state that a deploy has retired until its topics are deleted.
func TestSucceedAndForget(t *testing.T) {
	first, second := running(), running()
	second.Stores = second.Stores[:2]
	second.Repartitions = nil
	second = deploy.NewChange(first, second).Succeed(nil).Manifest()
	third := running()
	third.Stores = third.Stores[1:2]
	third.Repartitions = nil
	third = deploy.NewChange(second, third).Succeed(nil).Manifest()
	names := func(m *manifest.Manifest) (names []string) {
		for _, s := range m.RetiredStores {
			names = append(names, s.Name)
		}
		for _, t := range m.RetiredRepartitions {
			names = append(names, t.Topic)
		}
		return names
	}
	if got := names(third); !slices.Equal(got, []string{"joined", "totals", "shop-by-user-repartition"}) {
		t.Errorf("retired are %q", got)
	}
	if got, want := third.InternalTopics(), first.InternalTopics(); !slices.Equal(got, want) {
		t.Errorf("topics %q, want %q", got, want)
	}
	third.Forget(func(topic string) bool { return topic == "shop-joined-changelog" })
	if got := names(third); !slices.Equal(got, []string{"joined"}) || len(third.Stores) != 0 {
		t.Errorf("retired are %q, stores %v", got, third.Stores)
	}
}

func TestManifestEncoding(t *testing.T) {
	m := running()
	encoded, err := m.Encode()
	if err != nil {
		t.Fatal(err)
	}
	back, err := manifest.Decode(encoded)
	if err != nil || !reflect.DeepEqual(m, back) {
		t.Errorf("got %+v, %v", back, err)
	}
	for name, data := range map[string]string{
		"no JSON": "x", "no manifest": "{}", "later format": `{"format":4,"app":"shop"}`, "no app": `{"format":3}`, "null": "null",
		"format of 0.1": `{"format":2,"app":"shop"}`,
	} {
		if _, err := manifest.Decode([]byte(data)); !errors.Is(err, manifest.ErrUnreadable) {
			t.Errorf("%s: error %v", name, err)
		}
	}
}

func FuzzDecodeManifest(f *testing.F) {
	encoded, err := running().Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(encoded)
	f.Add([]byte(`{"format":3,"app":"a","stores":[{"name":"x"},{"name":"x"}],"repartitions":[{}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := manifest.Decode(data)
		if err != nil {
			return
		}
		other := running()
		deploy.Compare(m, other)
		if worst := deploy.ClassOf(deploy.Compare(other, m)); worst == "" {
			t.Error("no class")
		}
		m = deploy.NewChange(other, m).Succeed(nil).Manifest()
		if _, err := json.Marshal(m); err != nil {
			t.Error(err)
		}
	})
}
