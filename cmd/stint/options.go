package main

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

// serveOptions holds the options of `stint serve`: embedded.Config, plus the few that only a standalone process
// has.
type serveOptions struct {
	ConfigFile string `name:"config" help:"YAML file with the same options, such as interval: 500ms. The command line and environment variables override it." placeholder:"FILE" group:"General"`
	LogFormat  string `help:"Format of the log on stderr." default:"text" placeholder:"text|json" group:"General"`
	LogLevel   string `help:"Least severe messages to log: debug, info, warn or error." default:"info" placeholder:"LEVEL" group:"General"`

	embedded.Config

	EventLoops string `help:"Event loops that serve connections, 0 to 256. auto: one for every two CPUs. 0: each connection has its own goroutine, as always with shards and on systems other than Linux." default:"auto" placeholder:"auto|N" group:"Network"`

	ExitWithStdin bool `help:"Stop when standard input closes, so that a killed test run leaves no server behind." group:"Testing"`

	defaultMemory bool // --max-memory was not given; under a memory cap, that differs from an explicit 0
}

const maxEventLoops = 256 // bounded because each loop has its own thread and buffers

// defaultDir is the default of --dir, which does not apply to a sidecar.
var defaultDir = func() string {
	dir, _ := reflect.TypeFor[embedded.Config]().FieldByName("Dir")
	return dir.Tag.Get("cmd")
}()

// Validate checks the process's own options, and rejects Config values that only make sense for an embedded server.
// embedded.Start checks the rest.
func (c *serveOptions) Validate() error {
	for _, choice := range []struct {
		flag    string
		value   *string
		allowed []string
	}{
		{"log-format", &c.LogFormat, []string{"text", "json"}},
		{"log-level", &c.LogLevel, []string{"debug", "info", "warn", "error"}},
	} {
		given := *choice.value
		*choice.value = strings.ToLower(given)
		if !slices.Contains(choice.allowed, *choice.value) {
			return cli.Invalid(choice.flag, fmt.Sprintf("%q is not one of %s", given, strings.Join(choice.allowed, ", ")))
		}
	}
	c.EventLoops = strings.ToLower(c.EventLoops)
	if c.isSidecar() && c.Dir == defaultDir {
		c.Dir = ""
	}
	switch n, err := strconv.ParseUint(c.EventLoops, 10, 16); {
	case c.EventLoops != "auto" && (err != nil || n > maxEventLoops):
		return cli.Invalid("event-loops", fmt.Sprintf("%q is not auto, or a number from 0 to %d", c.EventLoops, maxEventLoops))
	case n > 0 && c.isSidecar():
		return cli.Invalid("event-loops", "not supported on a sidecar, where each connection has its own goroutine to wait for the upstream: leave the option out")
	case c.Upstream.Addrs != nil && !c.isSidecar(): // an unset shell variable must not turn a sidecar into an independent server
		return cli.Invalid("upstream", "at least one address is needed")
	case len(c.Addrs) == 0:
		return cli.Invalid("addr", "at least one address is needed")
	case c.Fail == "":
		return cli.Invalid("fail", `"" is not one of error, open, closed, local`)
	}
	for flag, value := range map[string]string{"rules": c.RulesFile, "envoy-rules": c.EnvoyRulesPath, "http-token-file": c.HTTPTokenFile} {
		switch {
		case value == "" || c.HTTPAddr != "":
		case flag == "rules":
			return cli.Invalid(flag, "requires --http-addr")
		case c.GRPCAddr == "":
			return cli.Invalid(flag, "requires --http-addr or --grpc-addr")
		}
	}
	return nil
}

// eventLoopCount returns the number of event loops to start. "auto" is one loop for every two CPUs, which leaves
// the other CPUs to the kernel, to flushes and to connections that block.
func (c *serveOptions) eventLoopCount() int {
	switch {
	case c.isSidecar():
		return 0
	case c.EventLoops == "auto":
		return max(1, runtime.GOMAXPROCS(0)/2)
	}
	n, _ := strconv.Atoi(c.EventLoops) // Validate has checked the syntax
	return n
}

// blockingLoopCount returns the number of event loops that block in the kernel. It returns 0 with Raft, because the
// loops then wait in Go's scheduler. Strict durability also uses Raft.
func (c *serveOptions) blockingLoopCount() int {
	if c.Raft.Addr != "" || c.hasDurability(embedded.DurabilityStrict) {
		return 0
	}
	return c.eventLoopCount()
}

func (c *serveOptions) isSidecar() bool { return len(c.Upstream.Addrs) > 0 }

func (c *serveOptions) hasDurability(d embedded.Durability) bool {
	return strings.EqualFold(string(c.Durability), string(d))
}
