package peers

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/host"
	"github.com/shirou/gopsutil/v4/mem"
)

// build builds the competitors that the workloads need. It skips those that it cannot build.
func (b *bench) build(ctx context.Context, selected []workload) (err error) {
	b.root, err = output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/leatlog/leat")
	if err != nil {
		return fmt.Errorf("%w: run this command in the repository of Leat", err)
	}
	commit, _ := output(ctx, b.root, "git", "describe", "--always", "--dirty")
	versions := []string{fmt.Sprintf("Leat %s (%s)", commit, runtime.Version())}
	built := []string{}
	for _, name := range b.wanted {
		needed := slices.ContainsFunc(selected, func(w workload) bool {
			return slices.ContainsFunc(w.systems, func(s string) bool { return family(s) == name })
		})
		if !needed {
			continue
		}
		version, err := b.buildFamily(ctx, name)
		if err != nil {
			fmt.Fprintf(b.log, "%s is skipped: %v\n", name, err)
			continue
		}
		built, versions = append(built, name), append(versions, version)
	}
	b.wanted = built
	b.setup.Versions = list(versions...)
	return nil
}

// buildFamily builds a competitor's programs, and returns its name and version.
func (b *bench) buildFamily(ctx context.Context, name string) (string, error) {
	switch name {
	case family(kafka):
		version, err := b.buildJava(ctx, ".", "kafka_2.13-", "Jobs.java")
		return "Kafka and Kafka Streams " + version, err
	case family(flink):
		version, err := b.buildJava(ctx, "flink", "flink-runtime-", "FlinkJobs.java", "Nexmark.java", "LargeState.java")
		return "Flink " + version, err
	case family(goka):
		if _, err := output(ctx, b.competitors(), "go", "build", "-buildvcs=false", "-o", "target/", "./goka"); err != nil {
			return "", err
		}
		return output(ctx, b.competitors(), "go", "list", "-m", "-f", "goka {{.Version}}", "github.com/lovoo/goka")
	case family(victoria):
		if _, err := output(ctx, b.competitors(name), "go", "build", "-buildvcs=false", "-o", "../target/", "."); err != nil {
			return "", err
		}
		return output(ctx, b.competitors(name), "go", "list", "-m", "-f", "VictoriaMetrics {{.Version}}", "github.com/VictoriaMetrics/VictoriaMetrics")
	case family(postgres):
		version, err := output(ctx, "", postgresProgram("postgres"), "--version")
		_, version, _ = strings.Cut(version, ") ")
		version, _, _ = strings.Cut(version, " ")
		return "PostgreSQL " + version, err
	}
	return "", nil
}

// competitors returns a path below the directory of the competitors.
func (b *bench) competitors(names ...string) string {
	return filepath.Join(b.root, "benchmarks", "competitors", filepath.Join(names...))
}

// buildJava downloads the jars of a Maven project and compiles a program. It returns the version of the jar whose name
// begins with prefix.
func (b *bench) buildJava(ctx context.Context, project, prefix string, sources ...string) (version string, err error) {
	java, err := output(ctx, "", "java", "--version")
	if err != nil {
		return "", err
	}
	dir := b.competitors(project)
	prefix = filepath.Join(dir, "target", "dependency", prefix)
	jars, _ := filepath.Glob(prefix + "*.jar")
	if len(jars) == 0 {
		if _, err := output(ctx, dir, "mvn", "-q", "-B", "dependency:copy-dependencies"); err != nil {
			return "", err
		}
		jars, _ = filepath.Glob(prefix + "*.jar")
	}
	if len(jars) != 1 {
		return "", fmt.Errorf("found %d versions: remove %q", len(jars), filepath.Join(dir, "target"))
	}
	javac := []string{"javac", "-J" + quickJVM, "-proc:none", "-cp", "target/dependency/*", "-d", "target", b.competitors("Event.java")}
	_, err = output(ctx, dir, append(javac, sources...)...)
	return fmt.Sprintf("%s (%s)", strings.TrimSuffix(jars[0][len(prefix):], ".jar"), java), err
}

// quickJVM is a JVM option for short-lived programs.
const quickJVM = "-XX:TieredStopAtLevel=1"

// java returns a java command line. Temporary files go in the data directory, because a killed JVM doesn't clean them
// up. Compiler threads are kept alive so that their CPU time can be measured.
func (b *bench) java(project, options string, args ...string) []string {
	classes := b.competitors(project, "target") + string(filepath.ListSeparator) + b.competitors(project, "target", "dependency", "*")
	java := []string{"java", "-cp", classes, "-Djava.io.tmpdir=" + b.dir, "-XX:-UseDynamicNumberOfCompilerThreads"}
	return slices.Concat(java, strings.Fields(options), args)
}

// output runs a command and returns the first line that it prints.
func output(ctx context.Context, dir string, command ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	cmd.SysProcAttr = dieWithParent()
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w %s%s", command[0], err, out, &stderr)
	}
	return firstLine(string(out)), nil
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// describeMachine describes the hardware and OS, omitting anything it can't determine.
func describeMachine(dir string) string {
	text := fmt.Sprintf("%d cores", runtime.NumCPU())
	if cpus, _ := cpu.Info(); len(cpus) > 0 {
		text += " of " + cpus[0].ModelName
		if slices.Contains(cpus[0].Flags, "hypervisor") {
			text += " (virtual machine)"
		}
	}
	if memory, err := mem.VirtualMemory(); err == nil {
		text += fmt.Sprintf(", %.0f GiB of memory", float64(memory.Total)/(1<<30))
	}
	kernel, _ := host.KernelVersion()
	kernel, _, _ = strings.Cut(kernel, "-")
	text += fmt.Sprintf(", %s/%s %s", runtime.GOOS, runtime.GOARCH, kernel)
	mounts, _ := disk.Partitions(true)
	for _, m := range slices.Backward(mounts) {
		if rest, err := filepath.Rel(m.Mountpoint, dir); err == nil && filepath.IsLocal(rest) {
			return text + ", " + m.Fstype
		}
	}
	return text
}
