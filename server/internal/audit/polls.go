package audit

import (
	"bytes"
	"strings"
	"sync"
	"time"
)

// pollGap is the longest pause between two requests for the progress of one rebalance.
const pollGap = 3 * time.Second

// rebalancePollFilter keeps a rebalance to one line: its client repeats the command several times a second to see the progress.
type rebalancePollFilter struct {
	mu   sync.Mutex
	last Line
	at   time.Time
}

// isRepeatedPoll reports whether a line only continues the one before: the same connection, command and result.
func (p *rebalancePollFilter) isRepeatedPoll(line Line, reply []byte) bool {
	if !strings.HasPrefix(line.Action, "SHARDS ") {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	repeats := line == p.last && time.Since(p.at) < pollGap
	p.last, p.at = line, time.Now()
	moves := strings.HasPrefix(line.Action, "SHARDS REBALANCE") || strings.HasPrefix(line.Action, "SHARDS REMOVE")
	if !moves || bytes.Contains(reply, []byte("\r\ndone\r\n:1\r\n")) {
		p.last = Line{} // the next one is a new change
	}
	return repeats
}
