package peers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

const (
	containerBytes = 1 << 30
	// budgetBytes is Leat's MemoryBytes in a container. The competitors give the same amount to RocksDB alone.
	budgetBytes = 256 << 20
)

// largeWorkloads are in the order in which they run.
var largeWorkloads = []workload{
	{"updates", limitedUpdates, []string{leat, kafkaStreams, flink}},
	{"join", limitedJoin, []string{leat, kafkaStreams, flink}},
	{"unpaid", unpaidOrders, onlyLeat},
	{"growth", growth, onlyLeat},
}

var (
	gigabytes = unit{"GB", "", true}
	percent   = unit{"%", "", true}
)

// largeRows are the result rows of the "large" command.
var largeRows = []row{
	{"updates-rate", "Updating KEYS keys", recordRate},
	{"updates-size", "Updates: size on disk", gigabytes},
	{"updates-restart", "Updates: share that a restart reads", percent},
	{"restore", "Updates: restore to an empty disk", restoreTime},
	{"join-rate", "Join with half as many stored records", recordRate},
	{"join-size", "Join: size on disk", gigabytes},
	{"join-restart", "Join: share that a restart reads", percent},
	{"unpaid-load", "Left join: storing half as many waiting records", recordRate},
	{"unpaid-size", "Left join: size on disk", gigabytes},
	{"unpaid-restart", "Left join: share that a restart reads", percent},
	{"unpaid-emit", "Left join: emitting the unmatched records after kill -9", recordRate},
	{"growth-load", "Growth: loading", recordRate},
	{"growth-size", "Growth: state after loading", gigabytes},
	{"growth-update", "Growth: updating every key", recordRate},
	{"growth-disk", "Growth: largest size on disk", gigabytes},
	{"growth-kill", "Growth: pause after kill -9", pause},
	{"growth-stall", "Growth: longest other pause of an output partition", pause},
}

// Large runs the command with the arguments that follow "large".
func Large(args []string) error {
	var o options
	flags := flag.NewFlagSet("large", flag.ExitOnError)
	o.define(flags, largeWorkloads, 30*time.Second)
	o.settle = 5 * time.Second
	o.timeout = time.Hour
	flags.Lookup("timeout").DefValue = o.timeout.String()
	flags.IntVar(&o.samples, "samples", 3, "Measure updates and the join this often, and report the median.")
	flags.IntVar(&o.keys, "keys", 20_000_000, "Update this number of keys, and store half as many records in the joins.")
	choices(flags, &o.wanted, "systems", "leat,kafka,flink", "Measure these `systems`. kafka is Kafka Streams.")
	flags.Float64Var(&o.gigabytes, "gigabytes", 20, "Let the state grow to this size. The disk needs room for up to three times as much.")
	selected, err := o.parse(flags, args, largeWorkloads)
	if err != nil {
		return err
	}
	if min(o.keys/2/leastUnpaidBlocks, int(o.gigabytes*1e9/paddedProfileBytes)) < partitions*o.batchRecords {
		return errors.New("--keys or --gigabytes is too small")
	}
	return o.run(func(ctx context.Context, b *bench) error {
		if err := b.build(ctx, selected); err != nil {
			return err
		}
		err := b.compareLarge(ctx, selected)
		fmt.Fprint(b.log, "\n", largeTable(b.results))
		return err
	})
}

// compareLarge runs each workload once for each system. Loading takes so long that a trial takes all of its samples in a row.
func (b *bench) compareLarge(ctx context.Context, selected []workload) error {
	b.report = func(dir string, all results) error {
		return saveFiles(filepath.Join(dir, "large"), all, chart(all), describeSetups(all)+"\n"+largeTable(all))
	}
	var attempts []attempt
	for _, w := range selected {
		for _, system := range w.systems {
			attempts = append(attempts, attempt{workload: w, system: system})
		}
	}
	return b.tryAll(ctx, attempts)
}

func largeTable(all results) string {
	text := head("workload", "system", "result", "CPU time", "read from disk", "written to disk", "peak memory", "open files")
	for _, row := range largeRows {
		for _, r := range all.of(row.name) {
			cells := []string{r.Setup.fillIn(row.title), r.System, r.value(row.unit), "", "", "", "", ""}
			switch {
			case r.Error != "":
				cells[2] = "failed: " + r.Error
			case row.unit == recordRate:
				cells[3], cells[6], cells[5] = r.costs(row.unit)
				cells[4] = number(r.Read/1000) + " kB/record"
				cells[7] = fmt.Sprint(r.Files)
			}
			text += line(cells...)
		}
	}
	return text
}

// containedJob is a job whose process runs in a container. The broker and the load generator run outside.
type containedJob struct {
	*job
	container *container
}

// newContainedJob returns a variant of profilesJob that has yet to be launched. Its container has no limit at first.
func (t *trial) newContainedJob(ctx context.Context, variant string) (*containedJob, error) {
	c, err := newContainer()
	if err != nil {
		return nil, err
	}
	j := &containedJob{container: c}
	t.scope.onReset(j.removeContainer)
	j.job, err = t.newJob(ctx, profilesJob, t.batchRecords, "group.initial.rebalance.delay.ms=200")
	if err != nil {
		return nil, err
	}
	j.variant = variant
	return j, nil
}

func (j *containedJob) removeContainer() {
	if j.job != nil && j.engine != nil {
		j.engine.kill()
	}
	if err := j.container.remove(); err != nil {
		fmt.Println("a cgroup was left behind:", err)
	}
}

// launch starts the job in a new process.
func (j *containedJob) launch(ctx context.Context) (err error) {
	command := j.engineCommand(j.system)
	isJVM := command[0] == "java"
	if isJVM {
		// The last heap size counts. With more arenas, RocksDB's freed memory would displace the page cache.
		main := len(command) - 1
		command = slices.Concat([]string{"env", "MALLOC_ARENA_MAX=2"}, command[:main], []string{"-Xms256m", "-Xmx256m"}, command[main:])
	}
	j.engine, err = j.scope.start(j.container.wrap(command)...)
	if err != nil {
		return err
	}
	if isJVM {
		j.jvms = []*process{j.engine}
		j.cold = true
	}
	return j.start(ctx, j.engine, 0)
}

// saveFigure saves a row that consists of a single number.
func (t *trial) saveFigure(row string, value float64) error {
	t.row = row
	fmt.Fprintf(t.log, "         %s: %s %s\n", row, number(value), rowNamed(row).unit.name)
	return t.save(result{sample: sample{Value: value}})
}

// fileSizes returns the sizes of the files below a directory, which may be changing.
func fileSizes(dir string) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && info.Mode().IsRegular() {
			sizes[name] = info.Size()
		}
		return err
	})
	return sizes, err
}

func totalSize(files map[string]int64) (total int64) {
	for _, size := range files {
		total += size
	}
	return total
}
