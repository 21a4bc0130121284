package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/hashicorp/go-hclog"
)

// raftLogger passes Raft's log lines on to log/slog. Raft reports at length what is normal while nodes come
// and go, so its infos become debug lines. It also reports each failed attempt to reach another node as an
// error; those become warnings. Raft uses only the methods of hclog.Logger that are below.
type raftLogger struct {
	hclog.Logger
	to *slog.Logger
}

func newRaftLogger(to *slog.Logger) hclog.Logger { return raftLogger{hclog.NewNullLogger(), to} }

func (l raftLogger) Debug(message string, args ...any) { l.log(slog.LevelDebug, message, args) }
func (l raftLogger) Info(message string, args ...any)  { l.log(slog.LevelDebug, message, args) }
func (l raftLogger) Warn(message string, args ...any)  { l.log(slog.LevelInfo, message, args) }
func (l raftLogger) Error(message string, args ...any) { l.log(slog.LevelWarn, message, args) }

func (l raftLogger) With(args ...any) hclog.Logger { return raftLogger{l.Logger, l.to.With(args...)} }

func (l raftLogger) log(level slog.Level, message string, args []any) {
	if !l.to.Enabled(context.Background(), level) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		if err, ok := a.(error); ok && errors.Is(err, net.ErrClosed) {
			level = slog.LevelDebug // this node has closed the connection, as in every graceful stop
		}
	}
	l.to.Log(context.Background(), level, "raft: "+message, args...)
}
