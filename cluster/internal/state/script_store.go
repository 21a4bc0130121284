package state

import (
	"crypto/sha1"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// Size limits for replicated scripts, in bytes. The leader enforces them; Apply does not check them.
const (
	maxScripts     = 8 << 20
	maxScript      = 2 << 20 // one script must fit in a log entry
	scriptOverhead = 256
)

// scriptSet has the texts of loaded scripts. They are not keys, so FLUSHALL and the memory limit do not apply.
type scriptSet struct {
	texts map[string]string // by SHA-1
	bytes int
}

func shaOf(text []byte) string {
	sum := sha1.Sum(text)
	return hex.EncodeToString(sum[:])
}

func (s *scriptSet) has(sha string) bool {
	_, ok := s.texts[sha]
	return ok
}

func (s *scriptSet) add(sha string, text []byte) {
	if s.has(sha) {
		return
	}
	if s.texts == nil {
		s.texts = map[string]string{}
	}
	s.texts[sha] = string(text)
	s.bytes += len(text) + scriptOverhead
}

// list returns the texts in the same order on every node.
func (s *scriptSet) list() (texts [][]byte) {
	for _, sha := range slices.Sorted(maps.Keys(s.texts)) {
		texts = append(texts, []byte(s.texts[sha]))
	}
	return texts
}

// ScriptEdit buffers the uncommitted script changes of one log entry, as engine.Overlay does for keys. The caller
// must hold the State's lock while using it.
type ScriptEdit struct {
	s       *State
	flushed bool
	added   scriptSet // scripts added by this edit since its last Flush
	Writes  int       // number of scripts added plus number of flushes
}

// EditScripts begins an empty edit.
func (s *State) EditScripts() ScriptEdit { return ScriptEdit{s: s} }

// Load adds a script unless it is already loaded. It returns false if a size limit would be exceeded.
func (e *ScriptEdit) Load(text []byte) bool {
	if len(text) > maxScript {
		return false
	}
	sha, kept := shaOf(text), e.s.scripts
	if e.flushed {
		kept = scriptSet{}
	}
	if kept.has(sha) || e.added.has(sha) {
		return true
	}
	if kept.bytes+e.added.bytes+len(text)+scriptOverhead > maxScripts {
		return false
	}
	e.added.add(sha, text)
	e.Writes++
	return true
}

// Flush removes all scripts. It counts as a write even if no script is loaded, because it also empties each node's
// cache.
func (e *ScriptEdit) Flush() {
	e.flushed, e.added = true, scriptSet{}
	e.Writes++
}

// Has reports whether this node can run a script once the edit is committed.
func (e *ScriptEdit) Has(sha string) bool {
	cache := e.s.o.Scripts
	return e.added.has(sha) || (!e.flushed && (e.s.scripts.has(sha) || (cache != nil && cache.Has(sha))))
}

// Size is roughly how many bytes Append writes.
func (e *ScriptEdit) Size() int { return e.added.bytes }

// Append encodes the edit. A uvarint holds the number of scripts shifted left by one, with the low bit set for a
// flush. Each script follows, prefixed with its length as a uvarint.
func (e *ScriptEdit) Append(dst []byte) []byte {
	head := uint64(len(e.added.texts)) << 1
	if e.flushed {
		head |= 1
	}
	dst = binary.AppendUvarint(dst, head)
	for _, text := range e.added.list() {
		dst = append(binary.AppendUvarint(dst, uint64(len(text))), text...)
	}
	return dst
}

var errScripts = fmt.Errorf("%w: its scripts are truncated", errEntry)

// applyScripts applies the ScriptEdit at the beginning of b.
func (s *State) applyScripts(b []byte) (rest []byte, err error) {
	head, w := binary.Uvarint(b)
	if w <= 0 {
		return nil, errScripts
	}
	if head&1 != 0 {
		s.flushScripts(s.scriptFlushes + 1)
	}
	b = b[w:]
	for range head >> 1 {
		size, w := binary.Uvarint(b)
		if w <= 0 || size > uint64(len(b)-w) {
			return nil, errScripts
		}
		s.pinScript(b[w : w+int(size)])
		b = b[w+int(size):]
	}
	return b, nil
}

// restoreScripts replaces the replicated scripts with the snapshot's. Scripts that are only cached locally are
// kept, unless this node has missed a SCRIPT FLUSH.
func (s *State) restoreScripts(h *streamHeader) {
	if h.ScriptFlushes != s.scriptFlushes {
		s.flushScripts(h.ScriptFlushes)
	}
	s.scripts = scriptSet{}
	for _, text := range h.Scripts {
		s.pinScript(text)
	}
}

func (s *State) flushScripts(count uint64) {
	s.scripts, s.scriptFlushes = scriptSet{}, count
	if s.o.Scripts != nil {
		s.o.Scripts.Flush()
	}
}

func (s *State) pinScript(text []byte) {
	sha := shaOf(text)
	s.scripts.add(sha, text)
	if s.o.Scripts != nil {
		s.o.Scripts.Pin(sha, s.scripts.texts[sha])
	}
}
