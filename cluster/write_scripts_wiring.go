package cluster

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// A store.ScriptOp travels as a batch of one request, so it is forwarded, ordered, committed and timed out like
// any command. The proposer runs it in place of the Executor.
const (
	scriptCmdName = "SCRIPT"
	scriptCmd     = -1 // the Request.Cmd of a script operation
)

// Script runs op on the leader and waits for the outcome. The scripts of a store.ScriptLoad are submitted
// concurrently, so that they can share a group commit.
func (g *Group) Script(op store.ScriptOp, args ...[]byte) (result []byte, o store.Outcome, why string) {
	parts := [][][]byte{args}
	if op == store.ScriptLoad { // the node protocol allows only one script per batch
		parts = slices.Collect(slices.Chunk(args, 1))
	}
	shared := g.state.Shard() != nil && op != store.ScriptExists
	batches := make([]store.Batch, len(parts))
	var running sync.WaitGroup
	running.Add(len(parts))
	for i, part := range parts {
		b := &batches[i]
		b.Requests = []store.Request{{Cmd: scriptCmd, Args: append([][]byte{[]byte(scriptCmdName), []byte(op)}, part...)}}
		b.Done = func(*store.Batch) { running.Done() }
		if shared {
			g.RunOn(store.FirstShard, b, time.Now())
		} else {
			g.Run(b)
		}
	}
	running.Wait()
	for i := range batches {
		b := &batches[i]
		if b.Outcome != store.Decided {
			return nil, b.Outcome, b.Why
		}
		result = append(result, b.Out...)
	}
	if shared {
		if err := g.DeliverCatalog(g.ctx); err != nil {
			return nil, store.Unknown, err.Error()
		}
	}
	return result, store.Decided, ""
}

// isScriptOp reports whether args is a request built by Group.Script.
func isScriptOp(args [][]byte) bool {
	if len(args) < 2 || string(args[0]) != scriptCmdName {
		return false
	}
	op := store.ScriptOp(args[1])
	return (op == store.ScriptLoad && len(args) == 3) || op == store.ScriptExists || op == store.ScriptFlush
}

// runScriptOp executes a request built by Group.Script, and appends the result to out.
func (p *proposer) runScriptOp(args [][]byte, out []byte) []byte {
	switch store.ScriptOp(args[1]) {
	case store.ScriptLoad:
		fits := p.scripts.Load(args[2])
		if !fits && !p.scriptsFull {
			p.scriptsFull = true
			p.g.log.Warn("the replicated script store is full, so the script is loaded only on the receiving node; SCRIPT FLUSH frees space", "bytes", len(args[2]))
		}
		return appendBool(out, fits)
	case store.ScriptFlush:
		p.scripts.Flush()
		p.scriptsFull = false
		return appendBool(out, true)
	}
	for _, sha := range args[2:] {
		out = appendBool(out, p.scripts.Has(strings.ToLower(string(sha))))
	}
	return out
}
