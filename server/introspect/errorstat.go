package introspect

import (
	"maps"
	"strings"
	"sync"
)

// maxErrorKinds limits how many first words of errors are counted separately. There are about ten. More would
// mean that an error begins with a client's text.
const maxErrorKinds = 64

// errorCounts counts the errors that were replied, by their first word. The zero value is ready. Any number of
// goroutines may use one.
type errorCounts struct {
	mu    sync.Mutex
	kinds map[string]int64
}

// add counts an error; line is the reply without its sign.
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

// Errors counts the errors that were replied, by their first word.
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
