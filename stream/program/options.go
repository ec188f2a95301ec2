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

	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/stream"
)

// options are the options of the command line.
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
	save, restore                     string // directories of savepoints
	restartSource                     string
	events                            eventFile
	replay                            replayOptions
	rescale                           int32 // the number of partitions, or 0

	given map[string]bool // the flags of the command line
	batch bool            // the input ends, and the program with it
	// If the program ends with its standard input, typed is set for a terminal, and pipe for anything else.
	typed bool
	pipe  *inputPipe
}

// commandLine is the result of ParseFlags, or nil.
var commandLine *options

// ParseFlags parses the command line, so that a topology can depend on flags that the program has registered in package flag.
// Call it in place of [flag.Parse], which does not know the options of this package:
//
//	var size = flag.Duration("window", time.Minute, "size of the windows")
//
//	func main() {
//		program.ParseFlags()
//		program.Main("clicks", countClicks(*size))
//	}
//
// It exits after --help or a mistake. A program without flags of its own does not need it.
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

// parse parses a command line. It accepts the options of this package and the flags that are registered in package flag.
// console is the default of --console.
func parse(name string, arguments []string, stderr io.Writer, console string) (*options, error) {
	o := &options{given: map[string]bool{}}
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard) // package flag would print the error too, and bury it under all options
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
	return o, nil
}

// register defines the options of this package.
func (o *options) register(f *flag.FlagSet, console string) {
	f.StringVar(&o.bootstrap, "bootstrap", "", "use the Leat or Apache Kafka cluster at `HOST:PORT,...`; without a cluster the program starts a broker of its own")
	f.StringVar(&o.commandConfig, "command-config", "", "connect to the cluster of this client.properties `FILE` of Kafka")
	f.StringVar(&o.profile, "profile", "", "connect to the cluster of the profile `NAME`")
	f.StringVar(&o.dataDir, "data-dir", "", "`DIR` for the state of the program, and for the data of its own broker (default: a directory in the user's cache)")
	f.StringVar(&o.listen, "listen", "127.0.0.1:9092", "`HOST:PORT` of the program's own broker; if the default is in use, it takes a free port")
	f.StringVar(&o.http, "http", "127.0.0.1:8080", "`HOST:PORT` of /health, /livez, /readyz, /metrics and the program's pages; if the default is in use, they get a free port")
	access := status.CredentialsFrom(os.Getenv)
	o.query.Token = access.Token // it has no flag, because other users can see the command line
	f.StringVar(&o.query.Listen, "query-listen", os.Getenv("LEAT_QUERY_LISTEN"), "`HOST:PORT` for queries of other processes and of the console, or \"off\" "+
		"(default: a free port, which other machines reach only with LEAT_QUERY_TOKEN or --query-keystore)")
	f.StringVar(&o.query.Advertise, "query-advertise", os.Getenv("LEAT_QUERY_ADVERTISE"), "`HOST:PORT` at which others reach --query-listen")
	f.StringVar(&o.query.KeyStore, "query-keystore", access.KeyStore, "use TLS for queries, with the key and the certificate in this PEM `FILE`")
	f.StringVar(&o.query.TrustStore, "query-truststore", access.TrustStore, "trust the authorities in this PEM `FILE` for queries")
	f.StringVar(&o.console, "console", console, "`HOST:PORT` of the web console, on loopback, or \"\" for none; if the default is in use, it gets a free port")
	f.StringVar(&o.consoleExclude, "console-exclude-topics", "", "keep the topics that match `PATTERN,...` out of the web console")
	f.BoolVar(&o.createTopics, "create-topics", true, "create missing topics; with --create-topics=false the program shows the commands that create them, and ends")
	f.BoolVar(&o.reset, "reset", false, "delete the state of the program first, and process all input again")
	f.BoolVar(&o.yes, "yes", false, "do not ask before --reset or --restore on a terminal")
	f.StringVar(&o.save, "save", "", "write a savepoint of the stopped app to the new directory `DIR`, and end; on its own broker, with all topics")
	f.BoolVar(&o.retire, "retire", false, "with --save: keep the app from starting on this cluster again, because it moves")
	f.StringVar(&o.restore, "restore", "", "make the stopped app continue from the savepoint in `DIR`, which can come from another cluster, and end")
	f.StringVar(&o.restartSource, "restart-source", "", "make the source `NAME` of the stopped app forget its position, and end; "+
		"a table is then loaded again, and a stream can get records twice")
	f.Func("export-events", "write the events of an entity to a new file as JSON lines, and end; the value is `ENTITY=FILE`", o.events.set)
	f.Func("import-events", "check the JSON lines in a file, add them to the events of an entity of the stopped app, and end; the value is `ENTITY=FILE`", o.events.set)
	f.Func("rescale", "move the state of the stopped app to `N` partitions first, a multiple of the present number", func(value string) error {
		n, err := strconv.ParseInt(value, 10, 32)
		o.rescale = int32(n)
		if err != nil || n < 1 {
			return errors.New("give the number of partitions that the app will have")
		}
		return nil
	})
	f.BoolVar(&o.drain, "drain", false, "finish the records that wait in the app, with only the input that they need, and end; a changed topology can then start")
	f.BoolVar(&o.acceptLost, "accept-lost-records", false, "continue although the cluster has lost records that the app needs or has processed (Config.AcceptLostRecords)")
	f.BoolVar(&o.untilEnd, "until-end", false, "process what is in the topics now, emit the windows that are still open, wait for the sinks, and end")
	o.replay.register(f)
	f.BoolFunc("plan", "compare the topology with the one that ran last, and end with status 2 if the program could not use its state; "+
		"--plan=json writes JSON, and --plan=export writes the plan for leat topology", func(value string) error {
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

// checkConflicts refuses options that exclude each other.
func (o *options) checkConflicts() error {
	if err := o.checkSavepoint(); err != nil || o.isMaintenance() {
		return err
	}
	if err := o.checkReplay(); err != nil || o.given["replay"] {
		return err // a replay runs no parts
	}
	if o.drain && (o.reset || o.untilEnd) {
		return errors.New("--drain leaves the input unread: leave out --reset and --until-end")
	}
	if o.rescale > 0 && (o.reset || o.plan != "") {
		return errors.New("--rescale moves the state of the app: leave out --reset and --plan")
	}
	needsApp := o.reset || o.drain || o.untilEnd
	if o.plan != "" && needsApp {
		return errors.New("--plan does not start the app: leave out --reset, --drain and --until-end")
	}
	return nil
}

// openDataDir returns the directory for the files of the program. remove deletes it if it is temporary: the result of a batch
// depends only on its input, so its own broker must start without data.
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
