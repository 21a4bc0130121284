package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// raftLogger passes Raft's log lines on to log/slog. Raft reports at length what is normal while nodes come
// and go, so its infos become debug lines. It also reports each failed attempt to reach another node as an
// error; those become warnings. Raft uses only the methods of hclog.Logger that are below.
type raftLogger struct {
	hclog.Logger
	to     *slog.Logger
	recent *recentLines
}

func newRaftLogger(to *slog.Logger) hclog.Logger {
	return raftLogger{hclog.NewNullLogger(), to, new(recentLines)}
}

func (l raftLogger) Debug(message string, args ...any) { l.log(slog.LevelDebug, message, args) }
func (l raftLogger) Info(message string, args ...any)  { l.log(slog.LevelDebug, message, args) }
func (l raftLogger) Warn(message string, args ...any)  { l.log(slog.LevelInfo, message, args) }
func (l raftLogger) Error(message string, args ...any) { l.log(slog.LevelWarn, message, args) }

func (l raftLogger) With(args ...any) hclog.Logger {
	return raftLogger{l.Logger, l.to.With(args...), l.recent}
}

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
	if level > slog.LevelDebug && l.recent.isRepeat(message, args) {
		level = slog.LevelDebug
	}
	l.to.Log(context.Background(), level, "raft: "+message, args...)
}

// repeatAfter is how often a line about one peer is logged. Raft reports a dead peer several times a second.
const repeatAfter = 30 * time.Second

// recentLines are the lines about peers that were logged since a time.
type recentLines struct {
	mu    sync.Mutex
	since time.Time
	lines []string
}

func (r *recentLines) isRepeat(message string, args []any) bool {
	if len(args) < 2 || (args[0] != "peer" && args[0] != "target") {
		return false
	}
	line := fmt.Sprint(message, args[1])
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.since) >= repeatAfter {
		r.since, r.lines = time.Now(), nil
	}
	if slices.Contains(r.lines, line) {
		return true
	}
	r.lines = append(r.lines, line)
	return false
}
