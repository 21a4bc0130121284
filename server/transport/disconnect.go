package transport

import (
	"errors"

	"github.com/stint-dev/stint/server/internal/disconnect"
	"github.com/stint-dev/stint/server/resp"
)

// report counts and logs why the server closes the connection.
func (c *conn) report(cause disconnect.Cause, attrs ...any) {
	c.s.disconnects.Report(c.s.o.Log, cause, append([]any{"id", c.info.ID, "client", c.info.Remote}, attrs...)...)
}

// reportFault reports input that is not a command, with the bound that it exceeds. The error itself is not logged,
// because it may quote the client.
func (c *conn) reportFault(fault error) {
	cause := disconnect.Protocol
	if known, ok := errors.AsType[*resp.ProtocolError](fault); ok {
		cause = known.Cause()
	}
	switch l := &c.s.o.Limits; cause {
	case disconnect.Argument:
		c.report(cause, "max_bytes", l.MaxArgument)
	case disconnect.Command:
		c.report(cause, "max_bytes", l.MaxCommand)
	case disconnect.ArgumentCount:
		c.report(cause, "max_arguments", l.MaxArguments)
	case disconnect.Inline:
		c.report(cause, "max_bytes", l.MaxInline)
	case disconnect.Unauthenticated:
		c.report(cause, "max_arguments", l.MaxArgumentsBefore, "max_bytes", l.MaxArgumentBefore)
	default:
		c.report(cause)
	}
}

// Disconnect is Kill for a fault that another package has found, which it counts and logs.
func (s *Server) Disconnect(id uint64, cause disconnect.Cause) bool {
	c := s.conn(id)
	if c != nil {
		c.report(cause)
		c.kill()
	}
	return c != nil
}
