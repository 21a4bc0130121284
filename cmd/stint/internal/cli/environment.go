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
