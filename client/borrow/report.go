package borrow

import "strings"

// Reports returns the BORROW commands that tell the server how many borrowed tokens of a counter are used. Send them
// ahead of a REFUND of that counter, which gives back no more than the server knows to be used. Their replies do not
// matter, and the worker's own reports may overtake them, because the totals are cumulative.
func (b *Borrower) Reports(counter string) (commands [][]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.loans {
		if !l.lending.Load() || !l.key.namesCounter(counter) {
			continue
		}
		l.mu.Lock()
		if l.used > 0 {
			commands = append(commands, l.reportArgs(0))
		}
		l.mu.Unlock()
	}
	return commands
}

// namesCounter reports whether the server stores the limit under this key.
func (k *Key) namesCounter(counter string) bool {
	if k.Counter != "" {
		return k.Counter == counter
	}
	prefix, hasKey := strings.CutSuffix(counter, k.Key)
	name, _, _ := strings.Cut(k.Policy, "@")
	return hasKey && len(prefix) == len(name)+1 && prefix[:len(name)] == name && prefix[len(name)] == ':'
}
