// Package direct is the in-process transport of the Go client, for an embedded server. Package client calls the
// methods of Caller through an unexported interface, so they are not public API.
package direct

import (
	"bytes"
	"context"
	"errors"
	"runtime/debug"
	"sync"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/network/pipe"
	"github.com/stint-dev/stint/server/internal/redisapi"
	"github.com/stint-dev/stint/server/resp"
)

// ErrClosed is the error of calls after the Gate has closed.
var ErrClosed = errors.New("stint: the server has been stopped")

// Caller runs commands on a server in the same process. It is safe for concurrent use.
type Caller struct {
	Gate

	info        *introspect.Server
	cfg         *redisapi.Config
	local       *sealableStore // the single-node store; nil if decisions go through Raft or to an upstream
	scratchPool sync.Pool      // holds *callScratch
}

// New returns a Caller for the server built from cfg. Call it before the server starts serving.
func New(info *introspect.Server, cfg *redisapi.Config) *Caller {
	s := &Caller{empty: make(chan struct{}), info: info, cfg: cfg}
	if single, ok := info.Asker.Store.(*local.Store); ok {
		s.local = &sealableStore{Store: single}
		info.Asker.Store = s.local
	}
	s.scratchPool.New = func() any {
		batch := dispatch.NewBatch()
		batch.DefersSync = true // see awaitSync
		return &callScratch{
			find: command.Finder{Table: info.Commands}, batch: batch,
			throttles: newLatencySampler(info, "THROTTLE"), limits: newLatencySampler(info, "LIMIT"),
		}
	}
	return s
}

// Exec runs one of the commands that package client sends, and appends its reply to dst in RESP2. If the error is
// ErrClosed, nothing was run. If it is ctx.Err(), the command may still be applied.
func (s *Caller) Exec(ctx context.Context, dst []byte, args ...[]byte) (reply []byte, err error) {
	if !s.Enter() {
		return dst, ErrClosed
	}
	if s.local != nil || ctx.Done() == nil {
		return s.exec(ctx, dst, args)
	}
	own, done := make([][]byte, len(args)), make(chan []byte, 1)
	for i, arg := range args {
		own[i] = bytes.Clone(arg) // the command may outlive this call
	}
	go func() {
		reply, _ := s.exec(context.Background(), nil, own)
		done <- reply
	}()
	select {
	case reply := <-done:
		return append(dst, reply...), nil
	case <-ctx.Done():
		return dst, ctx.Err()
	}
}

// callScratch holds the reusable buffers for one call.
type callScratch struct {
	find    command.Finder
	batch   *dispatch.Batch
	request [1]store.Request

	// For the fast path.
	tx                engine.Tx
	key               []byte
	throttles, limits latencySampler
	rate              string // the last rate parsed; the result is cached in the field bucket
	bucket            limit.BucketLimit
	inlineSpec        string // the last inline limit parsed; the result is cached in the field inline
	inline            engine.Policy
}

// hostConn represents the embedding application as a client, for example in SLOWLOG.
var hostConn = command.Conn{Addr: pipe.Address}

// exec runs a command with the same command table, failure modes and statistics as a network session. The caller
// must have called Enter; exec calls Leave. ctx ends only the wait of an audited change for the disk. A check waits
// regardless, because its caller would apply a failure mode in place of a decision that has been made.
func (s *Caller) exec(ctx context.Context, dst []byte, args [][]byte) (reply []byte, err error) {
	defer func() {
		s.Leave()
		if v := recover(); v != nil {
			s.logPanic(v)
			reply = appendError(dst, command.ErrInternal)
		}
	}()
	c := s.scratchPool.Get().(*callScratch)
	s.info.AddCommands(1)
	cmd, rejection := c.find.Find(args)
	if cmd != nil {
		rejection = s.checkSizeLimits(args)
	}
	isCheck := rejection == "" && cmd.Name == "check"
	if isCheck {
		rejection = command.MalformedCheckError(cmd, args)
	}
	if rejection != "" {
		s.info.Refused(args, rejection)
		s.info.Asker.Errors.Refused(s.info.Commands, args, rejection, hostConn.Addr)
		return appendError(dst, rejection), nil
	}
	b := c.batch
	c.request[0] = store.Request{Args: args, Cmd: cmd.Index(), Proto: resp.RESP2}
	b.Requests, b.Out, b.Applied = c.request[:], dst, false
	start := introspect.Ticks()
	if isCheck {
		s.info.Asker.AskChecks(b)
	} else {
		s.info.Asker.Ask(b)
	}
	s.info.Observe(&hostConn, c.request[:], start, introspect.Ticks())
	s.info.Replied(&hostConn, &b.Batch, len(dst))
	if b.Unsynced {
		err = s.awaitSync(ctx, &b.Batch, len(dst))
	}
	reply, b.Out, c.request[0].Args = b.Out, nil, nil
	s.scratchPool.Put(c)
	return reply, err
}

// awaitSync waits until the change of b is on disk. Its reply begins at b.Out[from].
func (s *Caller) awaitSync(ctx context.Context, b *store.Batch, from int) error {
	var pending introspect.PendingSync
	pending.Add(b, from)
	audited := b.Requests[0].Audited
	b.Out = s.info.Barrier.Release(ctx, &pending, b.Out, 0)
	if err := ctx.Err(); err != nil && audited {
		b.Out = b.Out[:from]
		return err
	}
	return nil
}

func (s *Caller) logPanic(v any) {
	s.cfg.Log.Error("a direct call panicked", "panic", v, "stack", string(debug.Stack()))
}

// checkSizeLimits returns an error reply if args exceeds the size limits that apply to network clients, or "". The
// protocol between nodes relies on these limits.
func (s *Caller) checkSizeLimits(args [][]byte) string {
	size := 0
	for _, arg := range args {
		size += len(arg)
		if len(arg) > s.cfg.MaxArgument {
			return "ERR an argument is larger than MaxArgument"
		}
	}
	if limits := resp.DefaultLimits(); len(args) > limits.MaxArguments || size > max(limits.MaxCommand, 2*s.cfg.MaxArgument) {
		return "ERR the command is too large"
	}
	return ""
}

func appendError(dst []byte, line string) []byte {
	w := resp.Writer{B: dst}
	w.Error(line)
	return w.B
}
