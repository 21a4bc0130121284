package cluster

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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

func TestADeadPeerDoesNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := newRaftLogger(slog.New(slog.NewTextHandler(&log, nil)))
		for range 60 {
			l.Error("failed to heartbeat to", "peer", "n2")
			l.Error("failed to heartbeat to", "peer", "n3")
			l.Error("failed to take snapshot", "error", "full")
			time.Sleep(time.Second)
		}
		for text, want := range map[string]int{"peer=n2": 2, "peer=n3": 2, "error=full": 60} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("%d lines with %s in a minute, want %d", got, text, want)
			}
		}
	})
}
