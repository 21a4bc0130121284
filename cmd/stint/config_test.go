package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/input"
)

// parse fills and validates the options as run does, without starting anything.
func parse(t *testing.T, environ []string, args ...string) (*serveOptions, error) {
	t.Helper()
	c := new(serveOptions)
	if err := newProgram(c).Commands[0].Parse(&cli.Process{Args: args, Environ: environ}); err != nil {
		return nil, err
	}
	c.Standalone = new(embedded.Standalone)
	return c, c.Config.Validate()
}

type process struct {
	args, environ  []string
	stdout, stderr io.Writer
}

func run(p *process) int {
	return newProgram(new(serveOptions)).Run(&cli.Process{Args: p.args, Environ: p.environ, Stdout: p.stdout, Stderr: p.stderr})
}

// file writes a file of the test and returns its path.
func file(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestDefaultsAreThoseOfTheSpecification(t *testing.T) {
	c, err := parse(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct{ name, got, want string }{
		{"addr", strings.Join(c.Addrs, " "), "127.0.0.1:6390"},
		{"dir", c.Dir, "./stint-data"},
		{"interval", c.Interval.String(), "1s"},
		{"protected-mode", fmt.Sprint(!c.Unprotected), "true"},
		{"max-memory", input.FormatSize(int64(c.MaxMemory)), "0"},
		{"idle-timeout", input.FormatDuration(c.IdleTimeout), "0"},
		{"max-output", input.FormatSize(int64(c.MaxOutput)), "64MiB"},
		{"max-argument", input.FormatSize(int64(c.MaxArgument)), "4MiB"},
		{"requirepass", c.Password, ""},
	} {
		if x.got != x.want {
			t.Errorf("%s is %q, want %q", x.name, x.got, x.want)
		}
	}
	if c.MaxClients != 10000 || c.EnableDebugCommand || c.DebugClock != nil {
		t.Errorf("max-clients %d, debug %v, clock %v: want 10000, false, none", c.MaxClients, c.EnableDebugCommand, c.DebugClock)
	}
}

func TestPrecedenceIsFlagEnvironmentFileDefault(t *testing.T) {
	path := file(t, "s.yaml", "interval: 3s\ndir: /from/file\nmax-clients: 7\nprotected-mode: no\naddr: [127.0.0.1:1, 'unix:/a,b']\nenable-debug-command: true\n")
	c, err := parse(t, []string{"STINT_INTERVAL=4s", "STINT_DIR=/from/env", "STINT_MAX_OUTPUT=", "STINT_CONFIG=" + path}, "--interval", "5s")
	if err != nil {
		t.Fatal(err)
	}
	if c.Interval != 5*time.Second || c.Dir != "/from/env" || c.MaxClients != 7 || !c.Unprotected ||
		!c.EnableDebugCommand || c.MaxOutput != 64<<20 || strings.Join(c.Addrs, " ") != "127.0.0.1:1 unix:/a,b" {
		t.Errorf("got %+v", c)
	}
	c, err = parse(t, []string{"STINT_ADDR=127.0.0.1:1,unix:/x", "STINT_CONFIG=/not/there"}, "--config", path)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Join(c.Addrs, " ") != "127.0.0.1:1 unix:/x" || c.Interval != 3*time.Second {
		t.Errorf("got %+v", c)
	}
}

func TestAWrongOptionIsNamedWithItsSource(t *testing.T) {
	for _, x := range []struct {
		name string
		args string
		env  string
		yaml string
		want string // %F is the file's path
	}{
		{name: "flag", args: "--interval 1x", want: `--interval: "1x" is not a duration`},
		{name: "unknown flag", args: "--foo", want: "unknown option --foo"},
		{name: "no value", args: "--dir", want: "--dir: a value is missing"},
		{name: "variable", env: "STINT_MAX_OUTPUT=64MBi", want: `--max-output: "64MBi" is not a size`},
		{name: "variable is named", env: "STINT_MAX_OUTPUT=64MBi", want: "(from environment variable STINT_MAX_OUTPUT)"},
		{name: "range in a variable", env: "STINT_INTERVAL=2h", want: "--interval: 2h is out of range: want 10ms to 1h (from environment variable STINT_INTERVAL)"},
		{name: "negative size", args: "--max-memory -5", want: `--max-memory: "-5" is not a size: want bytes`},
		{name: "negative size in the file", yaml: "max-memory: -5\n", want: `--max-memory: "-5" is not a size: want bytes`},
		{name: "negative clients", args: "--max-clients -5", want: "--max-clients: \"-5\" is not a whole number: want decimal digits only\n"},
		{name: "stale denials without a log", env: "STINT_STALE_DENIALS=true", want: "--stale-denials: this option needs a cluster or --durability strict"},
		{name: "a flag for a value", args: "--dir --addr :1", want: "--dir: a value is missing"},
		{name: "too little memory", args: "--max-memory 1048575", want: "--max-memory: 1048575 is too small: want at least 1MiB, or 0 for no limit"},
		{name: "no number", args: "--max-clients many", want: "--max-clients: \"many\" is not a whole number: want decimal digits only\n"},
		{name: "no number in the file", yaml: "dir: x\nmax-clients: many\n", want: "--max-clients: \"many\" is not a whole number: want decimal digits only (from %F, line 2)\n"},
		{name: "no clock", args: "--debug-clock 1.5", want: "--debug-clock: \"1.5\" is not a whole number: want decimal digits only\n"},
		{name: "hexadecimal", args: "--max-clients 0x10", want: `--max-clients: "0x10" is not a whole number`},
		{name: "hexadecimal clock", args: "--debug-clock 0x10", want: `--debug-clock: "0x10" is not a whole number`},
		{name: "octal", args: "--max-clients 0o10", want: `--max-clients: "0o10" is not a whole number`},
		{name: "binary", env: "STINT_MAX_CLIENTS=0b11", want: `--max-clients: "0b11" is not a whole number: want decimal digits only (from environment variable STINT_MAX_CLIENTS)`},
		{name: "underscore", args: "--max-clients 1_0", want: `--max-clients: "1_0" is not a whole number`},
		{name: "underscore in the file", yaml: "max-clients: 1_0\n", want: `--max-clients: "1_0" is not a whole number`},
		{name: "sign", args: "--max-clients +5", want: `--max-clients: "+5" is not a whole number`},
		{name: "sign in the file", yaml: "debug-clock: +5\n", want: `--debug-clock: "+5" is not a whole number`},
		{name: "blank", env: "STINT_MAX_CLIENTS= 5", want: `--max-clients: " 5" is not a whole number`},
		{name: "nothing", args: "--max-clients=", want: `--max-clients: "" is not a whole number`},
		{name: "no value for a number", args: "--max-clients --addr :1", want: "--max-clients: a value is missing"},
		{name: "too large a number", args: "--debug-clock 9223372036854775808", want: `--debug-clock: "9223372036854775808" is too large a number`},
		{name: "no bool in the file", yaml: "enable-debug-command: perhaps\n", want: "--enable-debug-command: \"perhaps\" is neither true nor false (from %F, line 1)\n"},
		{name: "short flag", args: "-p 6390", want: "stint: unknown option -p; see stint help serve\n"},
		{name: "command of the server", args: "LIMIT api alice", want: "stint: there is no command \"LIMIT\", did you mean \"stint call LIMIT\"?; see stint --help\n"},
		{name: "unknown command", args: "wy acme", want: "stint: there is no command \"wy\", did you mean \"why\"?; see stint --help\n"},
		{name: "flag before a command", args: "--addr :1 why acme", want: "the command must come before its options"},
		{name: "flag of another command", args: "why --interval 1s acme", want: "stint: unknown option --interval; see stint help why\n"},
		{name: "no time", args: "why acme --at noon", want: "stint: --at: \"noon\" is not a time: want 01:40, or '2026-12-24 01:40'\n"},
		{name: "why nothing", args: "why", want: "stint: why wants a KEY: stint why acme\n"},
		{name: "near flag", args: "--max-client 5", want: `did you mean "--max-clients"`},
		{name: "inspect nothing", args: "inspect", want: "stint: inspect wants a FILE: stint inspect ./stint-data\n"},
		{name: "backup nothing", args: "backup --dir x", want: "stint: backup wants a FILE: stint backup ./backup.db\n"},
		{name: "help of nothing", args: "help me", want: "there is no command \"me\"; see stint --help"},
		{name: "file", yaml: "dir: x\nmax-clients: many\n", want: "(from %F, line 2)"},
		{name: "unknown key", yaml: "dir: x\ndirr: y\n", want: `--config: %F: line 2: unknown key "dirr"`},
		{name: "config in the file", yaml: "config: x\n", want: "line 1: unknown key"},
		{name: "twice", yaml: "dir: x\ndir: y\n", want: "twice"},
		{name: "a list for one", yaml: "dir: [x, y]\n", want: "--dir: want a single value, not a list (from %F, line 1)"},
		{name: "a list of one for one", yaml: "interval: [1]\n", want: "--interval: want a single value, not a list (from %F, line 1)"},
		{name: "a block list of one for one", yaml: "dir: x\nrequirepass:\n  - x\n", want: "--requirepass: want a single value, not a list (from %F, line 2)"},
		{name: "a list by an alias", yaml: "addr: &a [':1']\ndir: *a\n", want: "--dir: want a single value, not a list (from %F, line 2)"},
		{name: "an empty list", yaml: "addr: []\n", want: "line 1: addr: the value is missing"},
		{name: "null in a list", yaml: "addr: [':1', null]\n", want: "a list may hold single values only"},
		{name: "a mapping for one", yaml: "dir: {x: y}\n", want: "line 1: dir: the value is missing"},
		{name: "null", yaml: "dir:\n", want: "line 1: dir: the value is missing"},
		{name: "a list of lists", yaml: "addr: [[x]]\n", want: "a list may hold single values only"},
		{name: "not a mapping", yaml: "- dir\n", want: "line 1: want options"},
		{name: "two documents", yaml: "dir: x\n---\ndir: y\n", want: "one YAML document"},
		{name: "a redis.conf", yaml: "port 6390\nmaxmemory 256mb\n", want: "this looks like a redis.conf"},
		{name: "a redis.conf with comments", yaml: "port 6390\n# memory\nmaxmemory 256mb\n", want: "this looks like a redis.conf"},
		{name: "not YAML", yaml: "dir: x\n\ty", want: "not YAML: line 2"},
		{name: "no such file", args: "--config /not/there", want: "--config: the file cannot be read"},
		{name: "a level that is none", args: "--durability paranoid", want: "not one of none, interval, strict"},
		{name: "durability", args: "--durability always", want: `"always" is not one of none, interval`},
		{name: "protected mode", args: "--protected-mode maybe", want: `"maybe" is not one of yes, no`},
		{name: "log format", args: "--log-format xml", want: `"xml" is not one of text, json`},
		{name: "log level in capitals", args: "--log-level LOUD", want: `"LOUD" is not one of debug, info, warn, error`},
		{name: "strict is the only level in a cluster", args: "--node-id a --raft-addr 127.0.0.1:7000 --durability INTERVAL", want: "not supported in a cluster: want strict"},
		{name: "a node without a name", args: "--raft-addr 127.0.0.1:7000", want: "needs a name"},
		{name: "a name with a dot", args: "--raft-addr 127.0.0.1:7000 --node-id a.b", want: "is not a valid node ID"},
		{name: "an address for all", args: "--raft-addr 0.0.0.0:7000 --node-id a --raft-insecure", want: "other nodes cannot connect to"},
		{name: "open to others", args: "--raft-addr 0.0.0.0:7000 --raft-advertise 10.0.0.1:7000 --node-id a", want: "has no password"},
		{name: "too few to found", args: "--raft-addr 127.0.0.1:7000 --node-id a --join 127.0.0.1:7000 --bootstrap-expect 3", want: "lists 1"},
		{name: "founds without itself", args: "--raft-addr 127.0.0.1:7000 --node-id a --join 127.0.0.1:7001 --bootstrap-expect 1", want: "to join an existing cluster"},
		{name: "a cluster without a port", args: "--node-id a", want: "give --raft-addr"},
		{name: "half of TLS", args: "--raft-addr 127.0.0.1:7000 --node-id a --raft-tls-cert c", want: "belong together"},
		{name: "too hasty", args: "--election-timeout 1ms", want: "election-timeout"},
		{name: "log level", args: "--log-level loud", want: `"loud" is not one of debug, info, warn, error`},
		{name: "interval too short", args: "--interval 9ms", want: "9ms is out of range"},
		{name: "interval 0", args: "--interval 0", want: "0 is out of range"},
		{name: "clients", args: "--max-clients 0", want: "--max-clients: 0 is out of range"},
		{name: "too many clients", args: "--max-clients 1048577", want: "out of range: want 1 to 1048576"},
		{name: "no address", args: "--addr=", want: "at least one address"},
		{name: "strict without a directory", args: "--dir= --durability strict", want: "a directory is needed"},
		{name: "argument too small", args: "--max-argument 4095", want: "4095 is out of range"},
		{name: "argument too large", args: "--max-argument 513MiB", want: "513MiB is out of range"},
		{name: "output", args: "--max-output 1023KiB", want: "1023KiB is too small"},
		{name: "address", args: "--addr localhost", want: `"localhost" is not an address`},
		{name: "port", args: "--addr 127.0.0.1:65536", want: "no port"},
		{name: "port sign", args: "--addr 127.0.0.1:+80", want: "no port"},
		{name: "unix", args: "--addr unix:", want: "has no path"},
		{name: "long unix", args: "--addr unix:/" + strings.Repeat("x", 103), want: "longer than"},
		{name: "address twice", args: "--addr :1 --addr :1", want: "given twice"},
		{name: "no folder", args: "--dir=", want: "a directory is needed"},
		{name: "clock", args: "--debug-clock=-1", want: `"-1" is not a whole number`},
		{name: "clock too late", args: "--debug-clock 4611686018427387904", want: "is out of range"},
		{name: "HTTP without a port", args: "--http-addr localhost", want: "--http-addr: \"localhost\" is not an address"},
		{name: "no such header fields", args: "--http-headers x-limit", want: "--http-headers: unknown header fields \"x-limit\""},
		{name: "only a previous token", args: "--http-addr :0 --http-previous-token-file x", want: "--http-previous-token-file: this option only adds a second token during a rotation: give --http-token-file too"},
		{name: "no token", args: "--http-addr :0 --http-token-file /not/there --requirepass-file=", want: "--http-token-file: the token cannot be read"},
		{name: "rules without HTTP", args: "--rules x", want: "--rules: requires --http-addr"},
		{name: "rules with gRPC alone", args: "--rules x --grpc-addr 127.0.0.1:0", want: "--rules: requires --http-addr"},
		{name: "Envoy's rules without a port", args: "--envoy-rules x", want: "requires --http-addr or --grpc-addr"},
		{name: "gRPC alone", args: "--grpc-addr :0 --envoy-rules x --http-token-file /not/there --requirepass-file=", want: "--http-token-file: the token cannot be read"},
		{name: "no proxy", args: "--trusted-proxies 10.0.0.0/8,lb", want: "--trusted-proxies: \"lb\" is neither an address nor a network"},
		{name: "two passwords", args: "--requirepass x --requirepass-file y", want: "give one of them"},
	} {
		t.Run(x.name, func(t *testing.T) {
			// Should a wrong option pass, the password file that is not
			// there keeps run from starting a server.
			environ := []string{"STINT_REQUIREPASS_FILE=/not/there"}
			if x.env != "" {
				environ = append(environ, x.env)
			}
			path := ""
			if x.yaml != "" {
				path = file(t, "s.yaml", x.yaml)
				environ = append(environ, "STINT_CONFIG="+path)
			}
			var stdout, stderr bytes.Buffer
			code := run(&process{strings.Fields(x.args), environ, &stdout, &stderr})
			want := strings.ReplaceAll(x.want, "%F", path)
			if code != cli.ExitUsage || !strings.Contains(stderr.String(), want) {
				t.Errorf("exit code %d, stderr %q; want %d and %q", code, stderr.String(), cli.ExitUsage, want)
			}
			if strings.Count(stderr.String(), "\n") != 1 || !strings.HasPrefix(stderr.String(), "stint: ") || stdout.Len() > 0 {
				t.Errorf("want one line on stderr, got %q and on stdout %q", stderr.String(), stdout.String())
			}
		})
	}
}

func TestEmptyFilesAreNoError(t *testing.T) {
	for _, text := range []string{"", "# nothing\n", "---\n", "null\n"} {
		if _, err := parse(t, nil, "--config", file(t, "s.yaml", text)); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestBoundsAreAllowed(t *testing.T) {
	for _, args := range []string{
		"--interval 10ms", "--interval 1h", "--max-clients 1", "--max-clients 1048576", "--max-argument 4096", "--max-argument 512MiB",
		"--max-output 1MiB", "--max-memory 0", "--max-memory 1MiB", "--max-memory 1.5GiB", "--max-memory 2G", "--debug-clock 0", "--debug-clock 4611686018427387903", "--addr :0", "--addr [::1]:65535",
		"--addr unix:/" + strings.Repeat("x", 102), "--dir= --durability none",
	} {
		if _, err := parse(t, nil, strings.Fields(args)...); err != nil {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// TestANodeWithALogFoundsNothing: its address may have changed since it did, and the
// options that were right then stay where they are.
func TestANodeWithALogFoundsNothing(t *testing.T) {
	args := []string{"--node-id", "a", "--raft-addr", "127.0.0.1:7009", "--join", "127.0.0.1:7000,127.0.0.1:7001", "--bootstrap-expect", "3"}
	if _, err := parse(t, nil, append(args, "--dir", t.TempDir())...); err == nil {
		t.Error("with an empty folder it may found a cluster without itself")
	}
	if _, err := parse(t, nil, append(args, "--dir", filepath.Dir(file(t, persist.LogFileName, "")))...); err != nil {
		t.Error(err)
	}
}

// A zero before a number is a habit of people who align columns; nobody means
// base 8 by it.
func TestNumbersAreDecimal(t *testing.T) {
	path := file(t, "s.yaml", "debug-clock: 010\n")
	c, err := parse(t, nil, "--max-clients", "010", "--config", path)
	if err != nil || c.MaxClients != 10 || *c.DebugClock != 10 {
		t.Errorf("010 is read as %+v, %v", c, err)
	}
}

func TestWordsMayComeInAnyCase(t *testing.T) {
	c, err := parse(t, []string{"STINT_DURABILITY=None"}, "--log-level", "WARN", "--log-format", "Json", "--protected-mode", "NO")
	if err != nil {
		t.Fatal(err)
	}
	if c.LogLevel != "warn" || c.LogFormat != "json" || !c.Unprotected || !c.hasDurability(embedded.DurabilityNone) {
		t.Errorf("got %+v", c)
	}
}

func TestMisspelledVariablesAreFound(t *testing.T) {
	got := newProgram(new(serveOptions)).Misspelled([]string{"STINT_DIR=x", "STINT_DIRR=x", "PATH=x", "STINT_SERVICE_HOST=x", "STINT_PORT=tcp://x", "STINT_PORT_6390_TCP=x", "STINT_MAX_CLIENTS=1", "STINT_KEYS=true"})
	if strings.Join(got, " ") != "STINT_DIRR" {
		t.Errorf("got %q, want STINT_DIRR alone", got)
	}
}

func TestHelpNamesEveryOptionAndCommand(t *testing.T) {
	help := func(args ...string) string {
		var stdout, stderr bytes.Buffer
		if code := run(&process{args, []string{"STINT_REQUIREPASS=hidden"}, &stdout, &stderr}); code != cli.ExitOK || stderr.Len() > 0 {
			t.Fatalf("%q: exit code %d, stderr %q", args, code, stderr.String())
		}
		if strings.Contains(stdout.String(), "hidden") {
			t.Errorf("%q shows the password", args)
		}
		for i, line := range strings.Split(stdout.String(), "\n") {
			if len(line) > 100 {
				t.Errorf("%q: line %d is %d columns wide", args, i+1, len(line))
			}
		}
		return stdout.String()
	}
	short := help("--help")
	if help("help") != short || help("--addr", ":1", "-h") != short {
		t.Error("stint --help is not always the same")
	}
	for _, group := range commandGroups {
		if !strings.Contains(short, "\n\n"+group.Title+":\n  "+group.Commands[0]+" ") {
			t.Errorf("stint --help has no paragraph %q", group.Title)
		}
	}
	for _, c := range newProgram(new(serveOptions)).Commands {
		if !strings.Contains(short, "\n  "+c.Name+" ") {
			t.Errorf("stint --help does not show %s", c.Name)
		}
		text := help("help", c.Name)
		if text != help(c.Name, "--help") || text == short {
			t.Errorf("stint help %s is not stint %s --help", c.Name, c.Name)
		}
		for _, o := range c.Options {
			if !strings.Contains(text, "\n  "+o.Usage()+"\n") {
				t.Errorf("stint help %s does not show %s", c.Name, o.Usage())
			}
		}
	}
	if !strings.Contains(help("help", "serve"), "SIGTERM or SIGINT") {
		t.Error("the help of the server does not tell how to stop it")
	}
}

func TestEveryCommandIsInOneGroup(t *testing.T) {
	listed := map[string]int{}
	for _, group := range commandGroups {
		for _, name := range group.Commands {
			listed[name]++
		}
	}
	for _, c := range newProgram(new(serveOptions)).Commands {
		if listed[c.Name] != 1 {
			t.Errorf("commandGroups has %s %d times, want once", c.Name, listed[c.Name])
		}
		delete(listed, c.Name)
	}
	for name := range listed {
		t.Errorf("commandGroups has %s, which is no command", name)
	}
}

func TestVersionIsACommandAndAFlag(t *testing.T) {
	for _, args := range [][]string{{"version"}, {"--version"}, {"-v"}, {"--version", "inspect"}} {
		var stdout, stderr bytes.Buffer
		environ := []string{"STINT_VERSION=x", "STINT_HELP=x"} // which are no options
		code := run(&process{args, environ, &stdout, &stderr})
		if code != cli.ExitOK || !strings.HasPrefix(stdout.String(), "stint ") || strings.Count(stdout.String(), "\n") != 1 || stderr.Len() > 0 {
			t.Errorf("%q: exit code %d, stdout %q, stderr %q", args, code, stdout.String(), stderr.String())
		}
	}
}

func TestAnExplicitZeroIsNotTheDefault(t *testing.T) {
	c, err := parse(t, nil, "--slowlog-max-len", "0", "--slowlog-slower-than", "0", "--latency-threshold", "0", "--http-headers=")
	if err != nil || *c.SlowlogMaxLen != 0 || *c.SlowlogSlowerThan != 0 || *c.LatencyThreshold != 0 || c.HTTPHeaders == nil || len(c.HTTPHeaders) != 0 {
		t.Errorf("got %+v, %v", c, err)
	}
}
