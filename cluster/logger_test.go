package cluster

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestClosingOwnConnectionsIsNoWarning(t *testing.T) {
	for err, want := range map[error]bool{net.ErrClosed: false, io.ErrUnexpectedEOF: true} {
		var log strings.Builder
		newRaftLogger(slog.New(slog.NewTextHandler(&log, nil))).Error("failed to decode incoming command", "error", &net.OpError{Op: "read", Err: err})
		if strings.Contains(log.String(), "WARN") != want {
			t.Errorf("%v logs %q, want a warning: %v", err, &log, want)
		}
	}
}
