package cli

import (
	"slices"
	"strings"
)

// envPrefix is the prefix of the environment variables that set options.
const envPrefix = "STINT_"

// envName is the environment variable of an option: STINT_MAX_CLIENTS for
// max-clients.
func envName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// applyEnvironment sets the option from the variable of its alias or its name, unless the command line has set it. An
// empty variable counts as unset, because container tools can often set a variable to "" but not remove it.
func (o *Option) applyEnvironment(p *Process) {
	apply := func(name string, source source) {
		text, _ := p.Lookup(envName(name))
		if name != "" && text != "" && !o.isGiven() {
			o.set(text, source, "environment variable "+envName(name))
		}
	}
	apply(o.Tag.Get("aliases"), fromAliasVariable)
	apply(o.Name, fromVariable)
}

// Misspelled lists the STINT_ variables that match no option of any subcommand. It omits the variables that
// Kubernetes injects for a Service named stint.
func (g *Program) Misspelled(environ []string) []string {
	known := map[string]bool{}
	for _, c := range g.Commands {
		for _, o := range c.Options {
			known[envName(o.Name)] = true
		}
	}
	var names []string
	for _, kv := range environ {
		name, _, _ := strings.Cut(kv, "=")
		rest, ok := strings.CutPrefix(name, envPrefix)
		if !ok || strings.HasPrefix(rest, "SERVICE_") || rest == "PORT" || strings.HasPrefix(rest, "PORT_") {
			continue
		}
		if !known[name] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
