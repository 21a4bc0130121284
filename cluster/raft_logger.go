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

// raftLogger adapts hclog to log/slog, and lowers Info, Warn and Error by one level each. Raft is verbose about
// routine membership events, and logs every failed attempt to reach a peer as an error. Only the hclog.Logger
// methods that Raft uses are implemented.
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

// repeatAfter is the length of the window in which repeats of a message about one peer are demoted to debug level.
// Without this, Raft would report a dead peer several times a second.
const repeatAfter = 30 * time.Second

// recentLines remembers recently logged messages about peers, in order to suppress repeats.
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
