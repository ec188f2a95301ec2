package program_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

type sale struct {
	Product string `json:"product" csv:"product"`
	Amount  int64  `json:"amount" csv:"amount"`
}

func TestLoad(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	sums := topology.NewTopic("sums", serde.String, serde.Int64, topology.Compacted())
	dir := t.TempDir() // all runs share their data, and these short files fail before their first checkpoint
	for _, c := range []struct{ name, content, printed, err string }{
		{"bad.jsonl", `{"product":"tea","amount":100}` + "\n\n{", "", "bad.jsonl:3"},
		{"bad.csv", "product,amount\ntea,100\ntea,many\n", "", "bad.csv:3"},
		{"short.csv", "product\ntea\n", "", `"amount"`},
		{"good.jsonl", `{"product":"tea","amount":1}` + "\n\n" + `{"product":"pen","amount":2}`, "pen 2\ntea 1\n", ""},
		{"good.csv", "amount,shop,product\n3,a,tea\n4,b,tea\n", "tea 8\n", ""},
	} {
		path := filepath.Join(t.TempDir(), c.name)
		if err := os.WriteFile(path, []byte(c.content), 0o644); err != nil {
			t.Fatal(err)
		}
		load := file.JSON[sale]
		if strings.HasSuffix(path, ".csv") {
			load = file.CSV[sale]
		}
		top := topology.New()
		add := func(sum int64, s sale) int64 { return sum + s.Amount }
		top.FromSource("sales", load(path).KeyBy(func(s sale) string { return s.Product }), topology.Partitions(2)).GroupByKey().Aggregate("sums", add).To(sums)
		p := program.New("sales", top, program.Print(sums))
		var printed strings.Builder
		p.Args = []string{"--http", "", "--listen", "127.0.0.1:0", "--data-dir", dir}
		p.Stdout = &printed
		p.Stderr = io.Discard
		err := p.Run(t.Context())
		wrongError := (err != nil) != (c.err != "") || (err != nil && !strings.Contains(err.Error(), c.err))
		if wrongError || printed.String() != c.printed {
			t.Errorf("%s: printed %q and returned %v, want %q and an error with %q", c.name, &printed, err, c.printed, c.err)
		}
	}
}

// With --until-end, a program ends although others keep writing its input, and it has processed at least what was there at its start.
func TestUntilEnd(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	in := topology.NewTopic("in", serde.String, serde.String)
	out := topology.NewTopic("out", serde.String, serde.Int64)
	run := func(parts ...program.Part) string {
		top := topology.New()
		all := top.From(in).GroupBy("all", func(word string) string { return word })
		all.Count("counts").To(out)
		p := program.New("app", top, parts...)
		var printed strings.Builder
		p.Args = []string{"--http", "", "--bootstrap", b.Addr(), "--data-dir", t.TempDir(), "--until-end"}
		p.Stdout = &printed
		p.Stderr = io.Discard
		if err := p.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		return printed.String()
	}
	run() // creates the topics
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{b.Addr()}}, in)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	for range 3 {
		if err := w.Write(t.Context(), "", "old"); err != nil {
			t.Fatal(err)
		}
	}
	printed := run(program.Print(out), program.Go(func(ctx context.Context, _ *program.Running) error {
		for w.Write(ctx, "", "new") == nil {
		}
		return nil
	}))
	if !strings.Contains(printed, "old 3\n") {
		t.Errorf("the program has printed %q", printed)
	}
}
