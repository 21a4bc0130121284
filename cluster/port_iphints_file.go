package cluster

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/port"
)

// When a peer's DNS record is stale, the port falls back to the peer's last known IP; see port.Hint. These hints
// are gossiped in replies to reports and probes, because two followers may never connect until one becomes the
// leader. Hints are also persisted: the last node of a rolling restart may find all its peers' DNS records stale,
// while the peers do not know its new IP.

var keyHints = []byte("stint/hints") // stable store key of the hints, which are JSON wrapped by identity.EncodeMark

// shareHintsFor is how long a hint is gossiped, which is longer than DNS caches last. Without a limit, peers would
// keep checking the IP of a departed node forever.
const shareHintsFor = 5 * time.Minute

// recentIPHints returns the hints that are recent enough to share with peers.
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

// load passes the persisted hints to the port. An error is not fatal, because without hints the node only has to
// wait for DNS.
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

// save persists the port's hints if any of them is new. The removal of a failed hint is not worth a disk write.
func (s *storedIPHints) save(g *Group) {
	hints := g.ipHintsSince(time.Time{})
	if g.failure() != nil || !slices.ContainsFunc(hints, func(h port.Hint) bool { return !slices.Contains(*s, h) }) {
		return
	}
	text, _ := json.Marshal(hints)
	_ = g.disk.Set(keyHints, identity.EncodeMark(string(text))) // on an error, Set has already fail-stopped the node
	*s = hints
}
