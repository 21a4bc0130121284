package transport

import (
	"errors"

	"github.com/stint-dev/stint/server/resp"
)

// reportDisconnect counts and logs why the server closes the connection.
func (c *conn) reportDisconnect(cause resp.DisconnectCause, attrs ...any) {
	c.s.disconnects.Report(c.s.o.Log, cause, append([]any{"id", c.info.ID, "client", c.info.Remote}, attrs...)...)
}

// reportProtocolError counts and logs a disconnect for invalid input, with the exceeded limit if there is one. The
// error itself is not logged, because it may quote client data.
func (c *conn) reportProtocolError(fault error) {
	cause := resp.CauseProtocol
	if known, ok := errors.AsType[*resp.ProtocolError](fault); ok {
		cause = known.Cause()
	}
	switch l := &c.s.o.Limits; cause {
	case resp.CauseArgument:
		c.reportDisconnect(cause, "max_bytes", l.MaxArgument)
	case resp.CauseCommand:
		c.reportDisconnect(cause, "max_bytes", l.MaxCommand)
	case resp.CauseArgumentCount:
		c.reportDisconnect(cause, "max_arguments", l.MaxArguments)
	case resp.CauseInline:
		c.reportDisconnect(cause, "max_bytes", l.MaxInline)
	case resp.CauseUnauthenticated:
		c.reportDisconnect(cause, "max_arguments", l.MaxArgumentsBefore, "max_bytes", l.MaxArgumentBefore)
	default:
		c.reportDisconnect(cause)
	}
}

// Disconnect is like Kill, but also counts and logs the cause. It is for errors that other packages detect. An
// event loop may call it, because it does not wait to send TLS's closing alert.
func (s *Server) Disconnect(id uint64, cause resp.DisconnectCause) bool {
	c := s.connByID(id)
	if c != nil {
		c.reportDisconnect(cause)
		c.closeBareSocket()
		c.kill()
	}
	return c != nil
}

// closeBareSocket closes the socket below TLS, if a goroutine serves the connection.
func (c *conn) closeBareSocket() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sock, ok := socketOf(c.nc); ok {
		_ = sock.Close()
	}
}
