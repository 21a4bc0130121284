//go:build unix

package harness

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/embedded"
)

// Flags returns the command line of the node as a process: Config, and then Args.
// It has no flag for a zero field, so an older release takes it as long as it knows the fields that are set.
func (n *Node) Flags() []string {
	cfg := n.Config
	if cfg.Dir == "" && cfg.Durability == "" && len(cfg.Upstream.Addrs) == 0 {
		cfg.Durability = embedded.DurabilityNone // the command has a default directory
	}
	return append(flagsOf(reflect.ValueOf(cfg)), n.Args...)
}

// WithEventLoops adds two event loops to the arguments of a server, unless they choose a number or are a sidecar's.
// On two cores the default is one loop, which would hide every race between loops.
func WithEventLoops(args ...string) []string {
	if HasFlag(args, "--event-loops") || HasFlag(args, "--upstream") {
		return args
	}
	return slices.Concat([]string{"--event-loops=2"}, args)
}

// HasFlag reports whether args have a flag, with its value as the next argument or after an equals sign.
func HasFlag(args []string, flag string) bool {
	return slices.ContainsFunc(args, func(a string) bool { return a == flag || strings.HasPrefix(a, flag+"=") })
}

func flagsOf(options reflect.Value) (flags []string) {
	for field, v := range options.Fields() {
		name, named := field.Tag.Lookup("name")
		if !named && v.Kind() == reflect.Struct {
			flags = append(flags, flagsOf(v)...)
		}
		if !named || v.IsZero() {
			continue
		}
		_, negated := field.Tag.Lookup("negated")
		switch value := reflect.Indirect(v).Interface(); {
		case negated:
			flags = append(flags, "--"+name+"=no")
		case v.Kind() == reflect.Bool:
			flags = append(flags, "--"+name)
		case v.Kind() == reflect.Slice:
			if v.Len() > 0 {
				flags = append(flags, "--"+name+"="+strings.Join(value.([]string), ","))
			}
		default:
			flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
		}
	}
	return flags
}
