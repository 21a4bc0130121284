package cluster

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/port"
)

// The port falls back to the IPs of nodes whose names are stale: see port.Hint. Replies to reports and probes pass
// them on, because two followers need not call each other until one of them leads. They are also stored, because the
// last node of a rolling restart may find the names of all others stale, and they do not know its new IP.

var keyHints = []byte("stint/hints") // a mark, with the JSON of the hints

// shareHintsFor outlasts the caches of DNS. Without a limit, the others would check the IP of a departed node for ever.
const shareHintsFor = 5 * time.Minute

// recentIPHints returns the hints to pass on.
func (g *Group) recentIPHints() []port.Hint { return g.ipHintsSince(time.Now().Add(-shareHintsFor)) }

func (g *Group) ipHintsSince(after time.Time) []port.Hint {
	if p, ok := g.calls.(*port.Port); ok {
		return p.Hints(after)
	}
	return nil
}

func (g *Group) learnIPHints(hints []port.Hint) {
	if p, ok := g.calls.(*port.Port); ok {
		p.Learn(hints)
	}
}

// storedIPHints are the hints on disk.
type storedIPHints []port.Hint

// load passes the hints of the last run to the port. Without them, the node only has to wait for DNS.
func (s *storedIPHints) load(g *Group) {
	text, err := identity.ReadMark(g.disk, keyHints)
	if text != "" {
		err = json.Unmarshal([]byte(text), s)
	}
	if err != nil {
		g.log.Warn("ignoring the stored IPs of the other nodes", "error", err)
		*s = nil
	}
	g.learnIPHints(*s)
}

// save writes the hints if one of them is new. One that has failed is not worth a write.
func (s *storedIPHints) save(g *Group) {
	hints := g.ipHintsSince(time.Time{})
	if g.failure() != nil || !slices.ContainsFunc(hints, func(h port.Hint) bool { return !slices.Contains(*s, h) }) {
		return
	}
	text, _ := json.Marshal(hints)
	_ = g.disk.Set(keyHints, identity.EncodeMark(string(text))) // an error has failed the node
	*s = hints
}
