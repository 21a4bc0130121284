package scripts

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/lua"
	"github.com/stint-dev/stint/server/resp"
)

// runner holds the state of one script execution, and serves the interpreter's callbacks.
type runner struct {
	*Library
	machine      lua.Machine
	ctx          *command.Ctx
	rights       *acl.User // nil: the caller may do everything
	db           uint8
	readOnly     bool
	number       uint64
	now          int64         // the time that TIME returns, in Unix ns; 0 until the first TIME
	started      bool          // Continue was called
	begun        time.Time     // when Continue was first called; not set in non-blocking mode (Ctx.Brief)
	cpuAtStart   time.Duration // the thread's estimated CPU time when the script began
	threadLocked bool          // the goroutine is locked to its OS thread, because CPU time is measured per thread
	hasCPUSlot   bool          // see acquireCPUSlot
	stopReason   string        // why the script was stopped
}

func (r *runner) Resolve(name []byte) int32 { return r.commandIndex(name) }

const errReadOnly = "ERR Write commands are not allowed from read-only scripts."

// messageBytes is the memory overhead of each pub/sub message or audit line buffered until the transaction ends.
const messageBytes = 128

func (r *runner) Call(cmd int32, args [][]byte, proto uint8, out []byte) []byte {
	c := r.Table.All[cmd]
	if c.Sub != nil {
		if sub := r.Table.Called(args); sub != nil {
			c = sub
		}
	}
	w := resp.Writer{B: out, Proto: proto}
	if r.rights != nil && c.Takes(len(args)) {
		if line := r.aclError(c, args); line != "" {
			w.Error(line)
			return w.B
		}
	}
	switch name := c.FullName(); {
	case !c.Takes(len(args)), name == "ping" && len(args) > 2:
		w.Error("ERR Wrong number of args calling Redis command from script")
	case name == "time": // TIME is constant during a script
		if r.now == 0 {
			r.now = r.ctx.Tx.UniqueNow()
		}
		w.Array(2)
		w.BulkInt(r.now / 1e9)
		w.BulkInt(r.now % 1e9 / 1e3)
	case name == "ping" && len(args) == 1:
		w.Simple("PONG")
	case name == "ping":
		w.Bulk(args[1])
	case name == "publish" && r.readOnly:
		w.Error(errReadOnly)
	case name == "publish":
		r.reserveMemory(len(args[1])+len(args[2]), "it published more than 64 MiB")
		channel, message := bytes.Clone(args[1]), bytes.Clone(args[2])
		hub := r.Messages
		r.ctx.Tx.After(func() { hub.Publish(channel, message) })
		w.Int(int64(r.Messages.Receivers(channel)))
	case name == "select":
		db, ok := command.ParseNumber(args[1], engine.Databases-1)
		if !ok {
			w.Error("ERR DB index is out of range")
			break
		}
		r.db = uint8(db)
		w.OK()
	case !c.Store(), c.Group == "scripts", c.Group == "transactions":
		w.Error("ERR This Redis command is not allowed from script")
	case r.readOnly && c.Flags&command.Write != 0:
		w.Error(errReadOnly)
	case r.ctx.Brief && c.Flags&command.Slow != 0:
		r.ctx.GaveUp = true
		lua.Stop()
	case r.isBlockedByAuditLog(c, args):
		w.Error(errAuditStalled)
	default:
		w.Max = lua.DefaultMemory // a longer reply ends the script
		w.B = r.ctx.Call(c, args, r.db, w)
		if c.Flags&command.Slow != 0 && r.ctx.Tx.AwaitsAllLocks() {
			lua.Stop() // the reply is incomplete, and the script runs again from its start
		}
		if audit.May(c) {
			r.auditCall(c, args, w.B[len(out):])
		}
	}
	return w.B
}

// reserveMemory accounts for data buffered until the transaction ends. It stops the script if the total exceeds
// lua.DefaultMemory.
func (r *runner) reserveMemory(bytes int, stopReason string) {
	if r.ctx.Tx.Retain(bytes+messageBytes) > lua.DefaultMemory {
		r.stopReason = stopReason
		lua.Stop()
	}
}

func (r *runner) Log(level int, text []byte) {
	if log := r.ctx.Log; log != nil {
		log.Log(context.Background(), [...]slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}[level], "a script says: "+string(text))
	}
}
