package session

import (
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// malformedCheckError returns the error for a CHECK command that is too malformed to convert to LIMITALL, or "".
// LIMITALL does the remaining validation.
func malformedCheckError(cmd *command.Command, args [][]byte) string {
	if check.HasCheckForm(args) {
		return ""
	}
	c := check.Parse(check.CmdCheck, args)
	defer c.Free()
	if c.Err.Usage {
		return "ERR syntax error: want " + cmd.Usage()
	}
	return c.Err.Line(false)
}
