package audit

import (
	"bytes"
	"strings"
	"sync"
	"time"
)

// pollGap is the maximum time between two commands that count as polling the same rebalance.
const pollGap = 3 * time.Second

// rebalancePollFilter reduces a rebalance to one audit line. The client repeats the command several times a second
// to poll the progress.
type rebalancePollFilter struct {
	mu   sync.Mutex
	last Line
	at   time.Time
}

// isRepeatedPoll reports whether line repeats the previous rebalance command, with the same connection, args and
// result.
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
		p.last = Line{} // log the next command as a new change
	}
	return repeats
}
