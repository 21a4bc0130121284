package scripts

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// Cluster replicates loaded scripts. *cluster.Group implements it, and documents the methods.
type Cluster interface {
	Script(op store.ScriptOp, args ...[]byte) (result []byte, o store.Outcome, why string)
}

var _ store.ScriptCache = (*Library)(nil)

// Replicated reports whether loaded scripts are replicated, as they are in a cluster.
func (l *Library) Replicated() bool { return l.Cluster != nil }

// Pin implements store.ScriptCache. The script is compiled when it first runs here.
func (l *Library) Pin(sha, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replicated[sha] = text
	if k := l.bySHA[sha]; k != nil {
		k.local.Store(false)
	}
}

// Flush implements store.ScriptCache.
func (l *Library) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replicated = map[string]string{}
	l.clearCache()
}

// Has implements store.ScriptCache.
func (l *Library) Has(sha string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, shared := l.replicated[sha]
	return shared || l.bySHA[sha] != nil
}

// compileReplicated compiles the replicated script with the given digest. On failure, line is the error reply.
func (l *Library) compileReplicated(sha []byte) (k *cachedScript, line string) {
	l.mu.RLock()
	text, ok := l.replicated[string(bytes.ToLower(sha))]
	l.mu.RUnlock()
	if !ok {
		return nil, "NOSCRIPT No matching script. Please use EVAL."
	}
	return l.compileAndCache([]byte(text), true)
}

// LoadTogether returns a SCRIPT LOAD handler for consecutive loads of the given texts. The handler's first call
// loads all the texts, so that they do not each wait for a Raft commit.
func (l *Library) LoadTogether(texts [][]byte) func(*command.ConnCtx) {
	var loaded []*cachedScript
	return func(c *command.ConnCtx) {
		for _, text := range texts {
			if k, _ := l.compileAndCache(text, true); k != nil {
				loaded = append(loaded, k)
			}
		}
		if texts != nil {
			texts = nil
			l.replicate(loaded...)
		}
		if i := slices.IndexFunc(loaded, func(k *cachedScript) bool { return bytes.Equal(k.text, c.Args[2]) }); i >= 0 {
			c.W.BulkString(loaded[i].SHA())
		} else {
			l.runScriptLoad(c)
		}
	}
}

// replicate loads scripts on all nodes. If that fails, the scripts still work for clients of this node. Rate
// limiter libraries load their scripts at startup, and an outage must not prevent them from starting.
func (l *Library) replicate(scripts ...*cachedScript) {
	if l.Cluster == nil || len(scripts) == 0 {
		return
	}
	texts := make([][]byte, len(scripts))
	for i, k := range scripts {
		texts[i] = k.text
	}
	result, _, _ := l.Cluster.Script(store.ScriptLoad, texts...)
	for i, text := range texts {
		if len(result) == len(texts) && result[i] == 1 {
			continue
		}
		if k, _ := l.compileAndCache(text, true); k != nil { // cache the script again, in case it was evicted meanwhile
			k.local.Store(true)
		}
	}
}

// cacheTextForEvalSHA caches the script of an EVAL, so that this node forwards a later EVALSHA with the full text.
// Clients assume that a script is known after one EVAL, but the next call may go to another shard.
func (l *Library) cacheTextForEvalSHA(text []byte) {
	k, _ := l.compileAndCache(text, false)
	if k == nil || k.local.Load() {
		return
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	if _, shared := l.replicated[k.SHA()]; !shared {
		k.local.Store(true)
	}
}
