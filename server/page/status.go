package page

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
)

// status is what the first screen shows. The names of fields end with their unit. A null in a series means that nothing is known.
type status struct {
	TimeMs  int64  `json:"time_ms"` // unix, as all moments
	Node    string `json:"node"`    // empty on a single server
	Version string `json:"version"`
	UptimeS int64  `json:"uptime_s"`

	Password bool        `json:"password"`        // is needed to see keys
	Users    bool        `json:"users,omitempty"` // and a user
	Deciding bool        `json:"deciding"`        // through this node
	Problems []problem   `json:"problems"`
	History  historyView `json:"history"`

	MemoryLimitMiB chartValue `json:"memory_limit_mib"` // 0: none
	Keys           int64      `json:"keys"`
	Clients        int        `json:"clients"`
	ClientsLimit   int        `json:"clients_limit"`
	Durability     string     `json:"durability"`
	FlushedMs      int64      `json:"flushed_ms"` // how long ago, with durability interval
	Nodes          []node     `json:"nodes"`      // none on a single server

	Revision *revisionView `json:"revision,omitempty"`
	Notes    []problem     `json:"notes,omitempty"` // drift that is no problem, or none yet

	Shards []shard `json:"shards,omitempty"` // Keys and Nodes are those of this node's
}

type problem struct {
	Severity string `json:"severity"` // bad, warn or note
	Title    string `json:"title"`
	Text     string `json:"text"`
	SinceMs  int64  `json:"since_ms"`
}

type historyView struct {
	StepS         int          `json:"step_s"`
	AllowedPerS   []chartValue `json:"allowed_per_s"`
	RefusedPerS   []chartValue `json:"refused_per_s"`
	UndecidedPerS []chartValue `json:"undecided_per_s"`
	P50Us         []chartValue `json:"p50_us"`
	P99Us         []chartValue `json:"p99_us"`
	MemoryMiB     []chartValue `json:"memory_mib"`
	Allowed       int64        `json:"allowed"` // in all of this time
	Refused       int64        `json:"refused"`
}

type node struct {
	Name          string `json:"name"`
	Addr          string `json:"addr"`
	Role          string `json:"role"` // leader, voter, non-voter, joining; of this node also candidate
	Alive         bool   `json:"alive"`
	BehindEntries uint64 `json:"behind_entries"`
	HeardMs       int64  `json:"heard_ms"` // at least how long ago; -1: unknown, and so is Alive
}

// chartValue is a number of a chart, with six digits at most.
type chartValue float64

var unknown = chartValue(math.NaN())

// MarshalJSON implements json.Marshaler.
func (f chartValue) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(f)) {
		return []byte("null"), nil
	}
	return strconv.AppendFloat(nil, float64(f), 'g', 6, 64), nil
}

func mebibytes(bytes int64) chartValue { return chartValue(float64(bytes) / (1 << 20)) }

// sampleStats adds what has happened lately to the history. It holds p.mu while other nodes answer, for at most half a second,
// because whoever needs p.mu needs the new sample too.
func (p *Page) sampleStats() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if passed := now.Sub(p.history.last); len(p.history.seen) > 0 && passed > 0 && passed < minCacheTTL {
		return
	}
	r := statsSample{nodes: p.node.Everywhere(context.Background()), times: p.node.DecisionTimes(), memory: p.node.Counts().Memory}
	for _, c := range p.node.Asker.Counts() {
		r.undecided += c.Answered
	}
	p.history.add(now, &r)
}

// detectProblems finds the problems as `stint status` does, and notes since when each is there. It also returns their source.
func (p *Page) detectProblems() ([]problem, health.Info) {
	now := p.now()
	info := health.Parse(p.node.Info([][]byte{[]byte("server"), []byte("clients"), []byte("persistence"), []byte("tls"), []byte("cluster"), []byte("revision")}))
	redactInfo(info)
	// The sections with these would count all keys.
	all := p.node.Counts()
	info["used_memory"], info["maxmemory"] = strconv.FormatInt(all.Memory, 10), strconv.FormatInt(all.MaxMemory, 10)
	info["used_memory_forecast"] = strconv.FormatInt(all.Memory+all.HistoryGrowth, 10)
	if p.node.PolicyFile != nil {
		if _, failing := p.node.PolicyFile(); failing {
			info["policies_failing"] = "1"
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	found, since := []problem{}, map[string]time.Time{}
	for _, f := range health.Judge(info) {
		name := f.Name + f.Title
		begun, known := p.problems[name]
		if !known {
			begun = now
		}
		since[name] = begun
		severity := "warn"
		if f.Bad {
			severity = "bad"
		}
		found = append(found, problem{severity, f.Title, toSentence(f.Text), begun.UnixMilli()})
	}
	p.problems = since
	return found, info
}

// currentStatus is the status at this moment.
func (p *Page) currentStatus() *status {
	now := p.now()
	p.sampleStats()
	traffic, all := p.node.Traffic(), p.node.Counts()
	problems, info := p.detectProblems()
	s := &status{
		TimeMs: now.UnixMilli(), Version: p.node.Version, UptimeS: int64(now.Sub(p.begun).Seconds()),
		Password: p.access.needsLogin(), Users: p.node.Users.Current().FromFile(), Deciding: true, Problems: problems, MemoryLimitMiB: mebibytes(all.MaxMemory), Keys: p.countKeys(),
		Clients: int(traffic.Current), ClientsLimit: int(traffic.MaxClients), Durability: "none", Nodes: []node{},
	}
	s.addRevision(info)
	if p.node.Persist != nil {
		s.Durability, s.FlushedMs = "interval", max(0, time.Since(p.node.Persist.Info().LastSave).Milliseconds())
	}
	if p.node.Cluster != nil {
		c := p.node.Cluster.Status()
		s.Durability, s.Deciding = "strict", c.Serving
		s.addClusterNodes(&c)
		p.addShards(s)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.History = p.history.toView()
	return s
}

// singleNodeAddr is the address of a node that keeps a log and is alone.
const singleNodeAddr = "local"

func (s *status) addClusterNodes(c *store.ClusterStatus) {
	if len(c.Nodes) == 1 && c.Nodes[0].Addr == singleNodeAddr {
		return
	}
	s.Node = c.NodeID
	for i := range c.Nodes {
		n := &c.Nodes[i]
		one := node{Name: n.NodeID, Addr: n.Addr, Role: n.Role(), Alive: n.Alive, BehindEntries: n.Behind, HeardMs: n.Contact.Milliseconds()}
		if n.Contact < 0 { // only a leader tracks the nodes
			one.HeardMs = -1
		}
		if n.ServerID == c.ServerID {
			one.Alive, one.HeardMs = true, 0
			if c.State == "candidate" {
				one.Role = c.State
			}
		}
		s.Nodes = append(s.Nodes, one)
	}
	slices.SortFunc(s.Nodes, func(a, b node) int { return strings.Compare(a.Name, b.Name) })
}

// cachedKeyCount is how many keys there were at a time.
type cachedKeyCount struct {
	at   time.Time
	took time.Duration
	busy bool
	n    int64
}

// Counting walks over all keys, so it may take a hundredth of the time: after 10 ms of counting comes a second without.
const recountDelayFactor = 100

// countKeys counts all keys, unless that was done lately.
func (p *Page) countKeys() int64 {
	p.mu.Lock()
	last, begun := p.keys, time.Now()
	if last.busy || begun.Sub(last.at) < max(minCacheTTL, recountDelayFactor*last.took) {
		p.mu.Unlock()
		return last.n
	}
	p.keys.busy = true
	p.mu.Unlock()
	total := int64(0)
	for _, n := range p.node.Keyspace().Keys {
		total += n
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys = cachedKeyCount{at: time.Now(), took: time.Since(begun), n: total}
	return total
}

// toSentence turns the text after a colon into a sentence of its own.
func toSentence(text string) string {
	if text == "" {
		return ""
	}
	text = strings.ToUpper(text[:1]) + text[1:]
	if !strings.HasSuffix(text, "?") {
		text = strings.TrimSuffix(text, ".") + "."
	}
	return text
}
