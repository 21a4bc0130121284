package session

import (
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/checkargs"
)

// malformedCheck returns the error for a CHECK that cannot become a LIMITALL, or "". That validates the rest.
func malformedCheck(cmd *command.Command, args [][]byte) string {
	switch a, ok := checkargs.Split(args); {
	case !ok:
		return "ERR syntax error: want " + cmd.Usage()
	case len(a.Limits) > 3*command.MaxLimits:
		return "ERR too many limits: CHECK takes at most 64"
	}
	return ""
}
