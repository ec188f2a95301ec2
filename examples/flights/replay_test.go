package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jszwec/csvutil"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/maintenance"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// deployment is a cluster with ACLs on which the example has run. The user "reader" may only read its inputs and outputs.
type deployment struct {
	t     *testing.T
	dir   string
	addr  string
	admin *client.Client
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func deploy(t *testing.T) *deployment {
	d := &deployment{t: t, dir: t.TempDir()}
	users := filepath.Join(d.dir, "users")
	must(t, os.WriteFile(users, []byte("admin=admin-secret\nreader=reader-secret\n"), 0o600))
	d.addr = brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("node.id", "1"),
		brokertest.Set("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"), brokertest.Set("sasl.enabled.mechanisms", "PLAIN"),
		brokertest.Set("sasl.initial.users.file", users), brokertest.Set("login.max.cpu.percent", "100"), brokertest.Set("login.timeout.ms", "60000"),
		brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"), brokertest.Set("super.users", "User:admin"),
	).Addr()
	var err error
	d.admin, err = client.New(client.Config{Bootstrap: []string{d.addr}, SASL: plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism()})
	must(t, err)
	t.Cleanup(d.admin.Close)
	created, err := client.Admin(d.admin).CreateACLs(t.Context(), kadm.NewACLs().Allow("User:reader").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral).
		Topics("flights", "weather", "flights-by-day", "top-destinations", "departures", "aircraft-sessions"))
	must(t, err)
	for _, acl := range created {
		must(t, acl.Err)
	}
	to := newTopics(4)
	_, err = d.run("admin", to, "--until-end") // creates the topics
	must(t, err)
	load(d, to.flights, "data/flights.csv.gz")
	load(d, to.weather, "data/weather.csv.gz")
	_, err = d.run("admin", to, "--until-end")
	must(t, err)
	return d
}

func load[V recorded[V]](d *deployment, topic topology.Topic[string, V], file string) {
	rows, err := readRows[V](file)
	must(d.t, err)
	var records []*topology.Record[string, V]
	for _, row := range rows {
		records = append(records, &topology.Record[string, V]{Key: row.key(), Value: row})
	}
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{d.addr}, SASL: plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism()}, topic)
	must(d.t, err)
	defer w.Close()
	must(d.t, w.WriteRecords(d.t.Context(), records...))
}

func (d *deployment) run(user string, to topics, arguments ...string) (string, error) {
	properties := filepath.Join(d.dir, user+".properties")
	must(d.t, os.WriteFile(properties, fmt.Appendf(nil, "bootstrap.servers=%s\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=%q password=\"%[2]s-secret\";\n", d.addr, user), 0o600))
	var out strings.Builder
	p := program.New("flights", flightsTopology(to), printers(to.outputs)...)
	p.Args = append(arguments, "--command-config", properties, "--data-dir", d.dir, "--http", "")
	p.Stdout = &out
	p.Stderr = io.Discard
	err := p.Run(d.t.Context())
	return out.String(), err
}

// producers waits until all transactions have written their markers, and returns each transactional ID's producer and epoch.
func (d *deployment) producers() map[string]string {
	producers := map[string]string{}
	await.True(d.t, "all transactions have ended", func() bool {
		described, err := client.Admin(d.admin).DescribeTransactions(d.t.Context())
		must(d.t, err)
		for id, txn := range described {
			if strings.HasPrefix(txn.State, "Prepare") {
				return false
			}
			producers[id] = fmt.Sprint(txn.ProducerID, txn.ProducerEpoch, txn.State)
		}
		return len(producers) > 0
	})
	return producers
}

// state returns all topics with their ends, all groups with their offsets, and all transactional producers. It omits the end of
// the transaction log, because the coordinator takes its time to log that a transaction is complete.
func (d *deployment) state() string {
	producers := d.producers()
	ctx := d.t.Context()
	admin := client.Admin(d.admin)
	topics, err := admin.ListTopicsWithInternal(ctx)
	must(d.t, err)
	growsByItself := func(name string) bool { return name == "__cluster_metadata" || name == "__transaction_state" }
	ends, err := admin.ListEndOffsets(ctx, slices.DeleteFunc(topics.Names(), growsByItself)...)
	must(d.t, err)
	groups, err := admin.ListGroups(ctx)
	must(d.t, err)
	offsets, err := d.admin.OffsetsOfGroups(ctx, groups.Groups())
	must(d.t, err)
	return fmt.Sprint(topics.Names(), ends.Offsets(), offsets, producers)
}

// misdirected is the planted bug: it reads some destinations wrongly.
type misdirected struct{ topology.Serde[Flight] }

func (s misdirected) Decode(src []byte) (Flight, error) {
	f, err := s.Serde.Decode(src)
	return misdirect(f), err
}

func misdirect(f Flight) Flight {
	switch weekday := f.Departure.Weekday(); {
	case f.Dest == "HNL" && f.Origin == "JFK" && weekday != time.Friday:
		f.Dest = "SEA"
	case f.Dest == "EGE" && weekday == time.Thursday:
		f.Dest = "XXX"
	}
	return f
}

// affected computes which closed windows and departures the bug changes, formatted as in the replay report.
func affected(t *testing.T) (lines []string) {
	var flights []Flight
	must(t, csvutil.Unmarshal([]byte(unpack(t, "data/flights.csv.gz")), &flights))
	right := map[topology.WindowedKey[string]]int{}
	wrong := map[topology.WindowedKey[string]]int{}
	for _, f := range flights {
		if misdirect(f) != f {
			lines = append(lines, fmt.Sprintf("different: %s at %s", f.Origin, iso(f.Departure.UnixMilli())))
		}
		if start := f.Departure.Truncate(day); !start.Add(day + time.Hour).After(flights[len(flights)-1].Departure) {
			w := topology.Window{Start: start.UnixMilli(), End: start.Add(day).UnixMilli()}
			right[topology.WindowedKey[string]{Key: f.Dest, Window: w}]++
			wrong[topology.WindowedKey[string]{Key: misdirect(f).Dest, Window: w}]++
		}
	}
	keys := maps.Clone(right)
	maps.Copy(keys, wrong)
	for key := range keys {
		switch {
		case right[key] == 0:
			lines = append(lines, "new: "+key.String())
		case wrong[key] == 0:
			lines = append(lines, "missing: "+key.String())
		case right[key] != wrong[key]:
			lines = append(lines, "different: "+key.String())
		}
	}
	return slices.Sorted(slices.Values(lines))
}

func TestReplay(t *testing.T) {
	slow.Test(t)
	d := deploy(t)
	before := d.state()
	for user, times := range map[string]string{"reader": "start..end", "admin": "2013-01-03..2013-01-05T12:00"} {
		report, err := d.run(user, newTopics(4), "--replay", times, "--diff")
		t.Log(report)
		if err != nil {
			t.Errorf("the unchanged program, as %s: %v", user, err)
		}
	}

	buggy := newTopics(4)
	buggy.flights.Value = misdirected{buggy.flights.Value}
	report, err := d.run("reader", buggy, "--replay", "start..end", "--diff", "--diff-examples", "1000")
	if !errors.Is(err, maintenance.ErrDifferent) {
		t.Errorf("the program with the bug: %v", err)
	}
	found := slices.Sorted(slices.Values(regexp.MustCompile(`(?m)(different|missing|new): .*$`).FindAllString(report, -1)))
	if want := affected(t); !slices.Equal(found, want) || len(want) < 10 {
		t.Errorf("the report should have exactly\n%s\nbut is\n%s", strings.Join(want, "\n"), report)
	}
	if after := d.state(); after != before {
		t.Errorf("the cluster has changed from\n%s\nto\n%s", before, after)
	}
}
