package program

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/health/status"
	"github.com/leatlog/leat/stream"
)

// options holds the parsed command line.
type options struct {
	bootstrap, commandConfig, profile string
	dataDir                           string
	listen, http                      string
	console, consoleExclude           string
	plan                              string // one of the values of --plan, or "" for a normal run
	query                             stream.QueryPort
	reset, createTopics, untilEnd     bool
	finished                          bool // the program has reached the end of its input
	yes, drain                        bool
	acceptLost, retire                bool
	save, restore                     string // savepoint directories
	backup                            backupOptions
	acceptDuplicatesIn                []string
	restartSource                     string
	events                            eventFile
	replay                            replayOptions
	rescale                           int32 // the number of partitions, or 0

	given map[string]bool // the flags that were set explicitly
	batch bool            // the input is finite, and the program exits after processing it
	// These fields apply if the program runs until the end of stdin. typed is set if stdin is a terminal, and pipe is set
	// otherwise.
	typed bool
	pipe  *inputPipe
}

// commandLine is the result of ParseFlags, or nil.
var commandLine *options

// ParseFlags parses the command line, including any flags that you have registered with package flag. If your program
// defines flags, call it before you build the topology. It replaces [flag.Parse], which doesn't know this package's
// flags:
//
//	var size = flag.Duration("window", time.Minute, "window size")
//
//	func main() {
//		program.ParseFlags()
//		program.Main("clicks", countClicks(*size))
//	}
//
// ParseFlags exits the process after --help or a usage error.
func ParseFlags() {
	if commandLine != nil {
		return
	}
	name := filepath.Base(os.Args[0])
	o, err := parse(name, os.Args[1:], os.Stderr, defaultConsole)
	if err != nil {
		exit(fmt.Errorf("%s: %w", name, err))
	}
	commandLine = o
}

// parse parses a command line, accepting both this package's flags and those registered with package flag. console is
// the default for --console.
func parse(name string, arguments []string, stderr io.Writer, console string) (*options, error) {
	o := &options{given: map[string]bool{}}
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard) // otherwise package flag prints the error too, followed by the full usage text
	o.register(f, console)
	var taken []error
	flag.VisitAll(func(own *flag.Flag) {
		switch {
		case strings.HasPrefix(own.Name, "test."):
		case f.Lookup(own.Name) != nil:
			taken = append(taken, fmt.Errorf("the program defines the flag --%s, which package program has too: rename it", own.Name))
		default:
			f.Var(own.Value, own.Name, own.Usage)
		}
	})
	if len(taken) > 0 {
		return nil, errors.Join(taken...)
	}
	if err := f.Parse(arguments); errors.Is(err, flag.ErrHelp) {
		printHelp(stderr, f)
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w: --help lists the options", err)
	}
	if f.NArg() > 0 {
		return nil, fmt.Errorf("unexpected arguments: %q", f.Args())
	}
	f.Visit(func(f *flag.Flag) { o.given[f.Name] = true })
	o.classifyRestore()
	return o, nil
}

// register defines this package's flags.
func (o *options) register(f *flag.FlagSet, console string) {
	f.StringVar(&o.bootstrap, "bootstrap", "", "use the Leat or Apache Kafka cluster at `HOST:PORT,...` instead of an embedded broker")
	f.StringVar(&o.commandConfig, "command-config", "", "read connection settings from this Kafka client.properties `FILE`")
	f.StringVar(&o.profile, "profile", "", "use the connection profile `NAME`")
	f.StringVar(&o.dataDir, "data-dir", "", "`DIR` for local state and the embedded broker's data (default: a directory in the user's cache)")
	f.StringVar(&o.listen, "listen", "127.0.0.1:9092", "`HOST:PORT` for the embedded broker; falls back to a free port if the default is in use")
	f.StringVar(&o.http, "http", "127.0.0.1:8080", "`HOST:PORT` for /health, /livez, /readyz, /metrics and the program's own handlers; "+
		"falls back to a free port if the default is in use")
	access := status.CredentialsFrom(os.Getenv)
	o.query.Token = access.Token // not a flag, because other users can see the command line
	f.StringVar(&o.query.Listen, "query-listen", os.Getenv("LEAT_QUERY_LISTEN"), "`HOST:PORT` for queries from other "+
		"processes and the console, or \"off\" (default: a free port, reachable from other machines only with LEAT_QUERY_TOKEN or --query-keystore)")
	f.StringVar(&o.query.Advertise, "query-advertise", os.Getenv("LEAT_QUERY_ADVERTISE"), "`HOST:PORT` that other processes use to reach the query port")
	f.StringVar(&o.query.KeyStore, "query-keystore", access.KeyStore, "use TLS for queries, with the key and the certificate in this PEM `FILE`")
	f.StringVar(&o.query.TrustStore, "query-truststore", access.TrustStore, "verify query connections against the CA certificates in this PEM `FILE`")
	f.StringVar(&o.console, "console", console, "loopback `HOST:PORT` for the web console, or \"\" for none; falls back to a free port if the default is in use")
	f.StringVar(&o.consoleExclude, "console-exclude-topics", "", "keep the topics that match `PATTERN,...` out of the web console")
	f.BoolVar(&o.createTopics, "create-topics", true, "create missing topics; if false, print the commands to create them and exit")
	f.BoolVar(&o.reset, "reset", false, "delete the app's state and reprocess all input")
	f.BoolVar(&o.yes, "yes", false, "skip the confirmation prompt for --reset and --restore; without a terminal, they never ask")
	f.StringVar(&o.save, "save", "", "write a savepoint of the app to the new directory `DIR` and exit; with an embedded broker, this includes all topics")
	f.BoolVar(&o.retire, "retire", false, "with --save: prevent the app from starting on this cluster again, when moving it to another")
	f.StringVar(&o.restore, "restore", "", "restore the stopped app from the savepoint in `DIR`, which may be from another cluster, and exit; "+
		"or, given the URL or directory of a --backup, start a new embedded broker from that backup and keep running")
	f.StringVar(&o.backup.to, "backup", "", "back the embedded broker up continuously to `URL`, which is a directory or s3://BUCKET/PREFIX")
	f.StringVar(&o.backup.time, "restore-time", "", "restore the backup as of `TIME`, such as 2027-01-31T14:05:00Z (default: the newest instant)")
	f.StringVar(&o.restartSource, "restart-source", "", "discard the position of source `NAME`, or of several with commas, in the stopped app and exit; "+
		"a table will be reloaded, and a stream may receive duplicates")
	f.Func("export-events", "export an entity's events or a vault's keys to a new JSON Lines file and exit, even if their topic is lost; "+
		"the value is `ENTITY=FILE` or vault:TOPIC=FILE", o.events.set)
	f.Func("import-events", "validate a JSON Lines file, add it to a vault or to an entity in the stopped app, and exit; the value is `ENTITY=FILE` or vault:TOPIC=FILE", o.events.set)
	f.Func("rescale", "spread the app's state over `N` partitions, a multiple of the current count; if the app is running, roll this out like a new version", func(value string) error {
		n, err := strconv.ParseInt(value, 10, 32)
		o.rescale = int32(n)
		if err != nil || n < 1 {
			return errors.New("give the number of partitions that the app will have")
		}
		return nil
	})
	f.BoolVar(&o.drain, "drain", false, "finish the records in flight and exit, so that a changed topology can be deployed")
	f.BoolVar(&o.acceptLost, "accept-lost-records", false, "continue even if the cluster has lost records that the app needs or has processed (Config.AcceptLostRecords)")
	f.Func("accept-duplicates-in", "reset, restore or deploy even if this downstream `APP` will count results twice (Config.AcceptDuplicatesIn)", func(apps string) error {
		o.acceptDuplicatesIn = append(o.acceptDuplicatesIn, strings.Split(apps, ",")...)
		return nil
	})
	f.BoolVar(&o.untilEnd, "until-end", false, "process the input that exists now, emit results for open windows, wait for the sinks, and exit")
	o.replay.register(f)
	f.BoolFunc("plan", "compare the topology with the deployed one and exit, with status 2 if they are incompatible; "+
		"--plan=json prints JSON, and --plan=export prints the plan for leat topology", func(value string) error {
		if value == "true" {
			value = planText
		}
		if !slices.Contains([]string{planText, planJSON, planExport}, value) {
			return errors.New("use text, json or export")
		}
		o.plan = value
		return nil
	})
}

// checkConflicts rejects mutually exclusive flags.
func (o *options) checkConflicts() error {
	if err := o.checkSavepoint(); err != nil || o.isMaintenance() {
		return err
	}
	if err := o.checkReplay(); err != nil || o.given["replay"] {
		return err // the remaining checks only apply to a running app
	}
	if o.drain && (o.reset || o.untilEnd) {
		return errors.New("--drain leaves the input unread: leave out --reset and --until-end")
	}
	if o.rescale > 0 && o.reset {
		return errors.New("--rescale moves the state of the app: leave out --reset")
	}
	needsApp := o.reset || o.drain || o.untilEnd
	if o.plan != "" && needsApp {
		return errors.New("--plan does not start the app: leave out --reset, --drain and --until-end")
	}
	return nil
}

// openDataDir returns the program's data directory. A batch run on an embedded broker defaults to a temporary
// directory, so that earlier runs can't affect its results. remove deletes the directory if it is temporary.
func (o *options) openDataDir(name string, ownBroker bool) (dir string, remove func() error, err error) {
	keep := func() error { return nil }
	switch {
	case o.dataDir != "":
		dir = o.dataDir
	case o.batch && ownBroker:
		dir, err = os.MkdirTemp("", name+"-")
		return dir, func() error { return os.RemoveAll(dir) }, err
	default:
		if dir, err = os.UserCacheDir(); err != nil {
			return "", keep, fmt.Errorf("there is no cache directory for the data: use --data-dir: %w", err)
		}
		dir = filepath.Join(dir, "leat", name)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", keep, fmt.Errorf("create the data directory: %w", err)
	}
	return dir, keep, nil
}
