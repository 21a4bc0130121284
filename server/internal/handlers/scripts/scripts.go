// Package scripts implements the EVAL and SCRIPT commands. It caches compiled scripts, and runs each redis.call in
// the script's transaction.
package scripts

import (
	"bytes"
	"hash/maphash"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/pubsub"
	"github.com/stint-dev/stint/server/internal/lua"
)

// Library is a server's cache of compiled scripts, indexed by source text and by SHA-1.
type Library struct {
	Table    *command.Table // must be set before the first script is compiled
	Messages *pubsub.Hub    // receives the messages that scripts publish
	Cluster  Cluster        // nil: SCRIPT acts on this node alone; set before the first connection
	Sharded  func() bool    // reports whether the Cluster has shards; nil means no shards

	mu             sync.RWMutex
	bySHA          map[string]*cachedScript
	byText         map[uint64]*cachedScript // keyed by a fast hash of the text, so that EVAL need not compute a SHA-1
	replicated     map[string]string        // source of each replicated script, by SHA-1
	seed           maphash.Seed
	evictableBytes int // total size of the evictable scripts
	pinnedBytes    int // total size of the pinned scripts, in bytes

	compiling sync.Mutex // held while compiling a large script

	lastStarted   atomic.Uint64 // sequence number of the most recently started script
	killedThrough atomic.Uint64 // set by SCRIPT KILL: scripts up to this sequence number must stop
	runnerPool    sync.Pool
	cpuSlots      chan struct{} // semaphore that limits how many long-running scripts use a CPU at once
}

type cachedScript struct {
	text   []byte
	pinned bool        // pinned by SCRIPT LOAD, so only SCRIPT FLUSH removes it
	local  atomic.Bool // the script is not replicated, so EVALSHA is forwarded with its text
	*lua.Script
}

// size is the memory of the text, the compiled form and the entries in the maps, in bytes.
func (k *cachedScript) size() int { return len(k.text) + k.Bytes + entryBytes }

const entryBytes = 256

// Size limits of the cache, in bytes. They are needed because some clients embed values in their scripts, and so
// add a new script with every call.
//
// SCRIPT LOAD pins scripts up to a total of maxPinned. When the unpinned scripts exceed maxBytes, they are all
// evicted, and clients reload them after NOSCRIPT. A full cache does not reject new scripts, because one client
// could then keep all others from loading theirs.
const (
	maxPinned = 32 << 20
	maxBytes  = 16 << 20
)

// Scripts of at least largeText bytes are compiled one at a time, because compiling needs up to 200 times a
// script's size in memory.
const largeText = 32 << 10

// Usage returns how many scripts are cached, and an upper bound of their bytes.
func (l *Library) Usage() (scripts, bytes int) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	scripts, bytes = len(l.bySHA), l.evictableBytes+l.pinnedBytes
	for sha, text := range l.replicated {
		bytes += len(text) + entryBytes
		if l.bySHA[sha] == nil {
			scripts++
		}
	}
	return scripts, bytes
}

// New makes an empty library.
func New() *Library {
	l := &Library{seed: maphash.MakeSeed(), cpuSlots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
	l.Flush()
	return l
}

func (l *Library) clearCache() {
	l.bySHA, l.byText, l.evictableBytes, l.pinnedBytes = map[string]*cachedScript{}, map[uint64]*cachedScript{}, 0, 0
}

func (l *Library) evictUnpinned() {
	isUnpinned := func(k *cachedScript) bool { return !k.pinned }
	maps.DeleteFunc(l.bySHA, func(_ string, k *cachedScript) bool { return isUnpinned(k) })
	maps.DeleteFunc(l.byText, func(_ uint64, k *cachedScript) bool { return isUnpinned(k) })
	l.evictableBytes = 0
}

// Commands returns the scripting commands.
func (l *Library) Commands() []command.Command {
	const flags = command.Write | command.Atomic
	row := func(name, syntax, summary string, run func(*command.Ctx), flags command.Flags, access command.Access) command.Command {
		return command.Command{
			Name: name, Group: "scripts", Since: "0.2.0", Arity: -3, Flags: flags, Keys: declaredKeys,
			Syntax: syntax + " numkeys [key [key ...]] [arg [arg ...]]", Summary: summary, Run: run, GivesUp: true,
			Traits: command.Traits{Access: access, Categories: "-@read -@write"},
		}
	}
	return []command.Command{
		row("eval", "script", "Runs a script in Lua", func(c *command.Ctx) { l.eval(c, false) }, flags, command.AccessReadWrite),
		row("evalsha", "sha1", "Runs a script that the server knows", func(c *command.Ctx) { l.evalSHA(c, false) }, flags, command.AccessReadWrite),
		row("eval_ro", "script", "Runs a script in Lua that only reads", func(c *command.Ctx) { l.eval(c, true) }, command.ReadOnly|command.Atomic, command.AccessRead),
		row("evalsha_ro", "sha1", "Runs a script that the server knows and that only reads", func(c *command.Ctx) { l.evalSHA(c, true) }, command.ReadOnly|command.Atomic, command.AccessRead),
		{
			Name: "script", Group: "scripts", Since: "0.2.0", Summary: "Loads, finds, forgets and stops scripts", Arity: -2,
			Traits: command.Traits{Categories: "-@scripting", FamilyCategories: command.SlowInRedis},
			Sub: []command.Command{
				{Name: "load", Arity: 3, Syntax: "script", Summary: "Compiles a script and replies its SHA-1", Conn: l.runScriptLoad},
				{Name: "exists", Arity: -3, Flags: command.Fast, Syntax: "sha1 [sha1 ...]", Summary: "Tells which scripts the server knows", Conn: l.runScriptExists},
				{
					Name: "flush", Arity: -2, Syntax: "[ASYNC | SYNC]", Summary: "Forgets all scripts", Conn: l.runScriptFlush,
					Traits: command.Traits{Audit: command.Audited},
				},
				{
					Name: "kill", Arity: 2, Flags: command.Fast, Summary: "Stops the scripts that are running, and undoes what they have done", Conn: l.runScriptKill,
					Traits: command.Traits{Audit: command.Audited},
				},
			},
		},
	}
}

// findByText returns the script with that text, or nil if it is not cached.
func (l *Library) findByText(text []byte) (k *cachedScript, hash uint64) {
	hash = maphash.Bytes(l.seed, text)
	l.mu.RLock()
	defer l.mu.RUnlock()
	k = l.byText[hash]
	if k != nil && !bytes.Equal(k.text, text) {
		k = nil
	}
	return k, hash
}

// compileAndCache returns the cached script for text, compiling it if necessary. On failure it returns nil and the
// error line. If pin is set, the script is pinned unless that would exceed maxPinned.
func (l *Library) compileAndCache(text []byte, pin bool) (k *cachedScript, line string) {
	k, hash := l.findByText(text)
	if k == nil {
		if len(text) >= largeText {
			l.compiling.Lock()
			defer l.compiling.Unlock()
		}
		s, err := lua.Compile(text, l.commandIndex)
		if err != nil {
			return nil, "ERR " + err.Error()
		}
		k = &cachedScript{text: bytes.Clone(text), Script: s}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if cached := l.bySHA[k.SHA()]; cached != nil {
		k = cached
		if k.pinned {
			return k, ""
		}
		l.evictableBytes -= k.size() // the size is added back below
	}
	k.pinned = pin && l.pinnedBytes+k.size() <= maxPinned
	if k.pinned {
		l.pinnedBytes += k.size()
	} else {
		if l.evictableBytes+k.size() > maxBytes {
			l.evictUnpinned()
		}
		l.evictableBytes += k.size()
	}
	l.byText[hash], l.bySHA[k.SHA()] = k, k
	return k, ""
}

func (l *Library) findBySHA(arg []byte) *cachedScript {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if k := l.bySHA[string(arg)]; k != nil {
		return k
	}
	return l.bySHA[string(bytes.ToLower(arg))]
}

// WithText rewrites the EVALSHA of a cached script to an EVAL, because the node that runs the request may not have
// the script. Replicated scripts need no rewriting.
func (l *Library) WithText(r *store.Request) {
	name := l.Table.All[r.Cmd].Name
	if l.Sharded != nil && (name == "eval" || name == "eval_ro") && l.Sharded() {
		l.cacheTextForEvalSHA(r.Args[1])
	}
	if name != "evalsha" && name != "evalsha_ro" {
		return
	}
	if k := l.findBySHA(r.Args[1]); k != nil && (k.local.Load() || !l.Replicated()) {
		name := strings.Replace(name, "sha", "", 1)
		r.Args = append([][]byte{[]byte(name), k.text}, r.Args[2:]...)
		r.Cmd = l.Table.Named(r.Args[0]).Index()
	}
}

func (l *Library) eval(c *command.Ctx, readOnly bool) {
	k, _ := l.findByText(c.Args[1])
	if k == nil {
		c.GaveUp = c.Brief
		if c.GaveUp {
			return // compiling may take too long for an event loop
		}
		line := ""
		k, line = l.compileAndCache(c.Args[1], false)
		if k == nil {
			c.W.Error(line)
			return
		}
	}
	l.run(c, k, readOnly)
}

func (l *Library) evalSHA(c *command.Ctx, readOnly bool) {
	k := l.findBySHA(c.Args[1])
	if k == nil {
		line := ""
		k, line = l.compileReplicated(c.Args[1])
		if k == nil {
			c.W.Error(line)
			return
		}
	}
	l.run(c, k, readOnly)
}

func (l *Library) run(c *command.Ctx, k *cachedScript, readOnly bool) {
	noWrites := slices.Contains(k.Flags, "no-writes")
	n, ok := command.ParseNumber(c.Args[2], 1<<31)
	switch {
	case !ok && len(c.Args[2]) > 0 && c.Args[2][0] == '-':
		c.W.Error("ERR Number of keys can't be negative")
		return
	case !ok:
		c.W.Error("ERR value is not an integer or out of range")
		return
	case n > uint64(len(c.Args)-3):
		c.W.Error("ERR Number of keys can't be greater than number of args")
		return
	case readOnly && !noWrites && bytes.HasPrefix(k.text, []byte("#!")):
		c.W.Error("ERR Can not execute a script with write flag using *_ro command.")
		return
	}
	r, _ := l.runnerPool.Get().(*runner)
	if r == nil {
		r = new(runner)
	}
	r.Library, r.ctx, r.db, r.readOnly, r.number, r.started = l, c, c.DB, readOnly || noWrites, l.lastStarted.Add(1), false
	r.now, r.rights = 0, acl.RightsOf(c.Caller)
	var err error
	c.Tx.Savepoint(func() bool {
		defer r.releaseSlotAndThread()
		run := func() { err = r.machine.Run(k.Script, c.Args[3:3+n], c.Args[3+n:], r, &c.W) }
		if slices.Contains(k.Flags, "allow-oom") {
			c.Tx.AllowOOM(run)
		} else {
			run()
		}
		if err != nil && !c.Tx.AwaitsAllLocks() {
			c.Tx.ForgetReads()
		}
		return err == nil
	})
	switch { // if no case matches, machine.Run has written the reply
	case c.GaveUp:
	case err == lua.ErrStopped:
		c.W.Error("ERR the script was stopped and has changed nothing: " + r.stopReason)
	case err == lua.ErrMemory:
		c.W.Error("ERR the script was stopped and has changed nothing: it needed more than 64 MiB of memory")
	}
	r.ctx, r.rights = nil, nil
	l.runnerPool.Put(r)
}

func (l *Library) commandIndex(name []byte) int32 {
	if cmd := l.Table.Named(name); cmd != nil {
		return cmd.Index()
	}
	return -1
}

func (l *Library) runScriptLoad(c *command.ConnCtx) {
	k, line := l.compileAndCache(c.Args[2], true)
	if k == nil {
		c.W.Error(line)
		return
	}
	l.replicate(k)
	c.W.BulkString(k.SHA())
}

func (l *Library) runScriptExists(c *command.ConnCtx) {
	shas := c.Args[2:]
	var onLeader []byte // if the leader does not reply, this node answers from its own cache
	if l.Cluster != nil {
		onLeader, _, _ = l.Cluster.Script(store.ScriptExists, shas...)
	}
	c.W.Array(len(shas))
	for i, sha := range shas {
		var found bool
		if len(onLeader) == len(shas) {
			k := l.findBySHA(sha)
			found = onLeader[i] == 1 || (k != nil && k.local.Load())
		} else {
			found = l.Has(strings.ToLower(string(sha)))
		}
		n := int64(0)
		if found {
			n = 1
		}
		c.W.Int(n)
	}
}

func (l *Library) runScriptFlush(c *command.ConnCtx) {
	if len(c.Args) > 3 || (len(c.Args) == 3 && !command.EqualFold(c.Args[2], "ASYNC") && !command.EqualFold(c.Args[2], "SYNC")) {
		c.W.Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		return
	}
	if l.Cluster != nil {
		switch _, outcome, reason := l.Cluster.Script(store.ScriptFlush); outcome {
		case store.NotApplied:
			c.NotApplied = reason
			return
		case store.Unknown:
			c.W.Error(command.ErrIndeterminate(reason))
			return
		}
	}
	l.mu.Lock()
	l.clearCache()
	l.mu.Unlock()
	c.W.OK()
}

func (l *Library) runScriptKill(c *command.ConnCtx) {
	l.killedThrough.Store(l.lastStarted.Load())
	c.W.OK()
}
