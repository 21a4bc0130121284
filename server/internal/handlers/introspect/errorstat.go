package introspect

import (
	"maps"
	"strings"
	"sync"
)

// maxErrorKinds caps the number of distinct error codes that are counted. The server has fewer codes than this. The
// cap guards against an error that starts with client-supplied text.
const maxErrorKinds = 64

// errorCounts counts error replies by their code, which is their first word. The zero value is ready to use, and is
// safe for concurrent use.
type errorCounts struct {
	mu    sync.Mutex
	kinds map[string]int64
}

// add counts an error reply. errLine excludes the leading '-'.
func (e *errorCounts) add(errLine string) {
	word := errLine
	if i := strings.IndexAny(errLine, " \r\n"); i >= 0 {
		word = errLine[:i]
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.kinds == nil {
		e.kinds = map[string]int64{}
	}
	if _, known := e.kinds[word]; known || len(e.kinds) < maxErrorKinds {
		e.kinds[strings.Clone(word)]++
	}
}

// Errors returns the number of error replies for each error code, such as ERR.
func (s *Server) Errors() map[string]int64 {
	s.errors.mu.Lock()
	defer s.errors.mu.Unlock()
	return maps.Clone(s.errors.kinds)
}

func (e *errorCounts) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.kinds)
}
