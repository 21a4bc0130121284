package ui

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

// status is the response of /api/status, which the overview screen shows. Field names end with their unit. A null
// in a series means no data.
type status struct {
	TimeMs  int64  `json:"time_ms"` // Unix time, like all timestamps
	Node    string `json:"node"`    // empty on a single server
	Version string `json:"version"`
	UptimeS int64  `json:"uptime_s"`

	Password bool        `json:"password"`        // viewing keys requires a password
	Users    bool        `json:"users,omitempty"` // the login form also asks for a user name
	Deciding bool        `json:"deciding"`        // this node can decide checks; with shards, at least one shard can
	Problems []problem   `json:"problems"`
	History  historyView `json:"history"`

	MemoryLimitMiB chartValue `json:"memory_limit_mib"` // 0 for no limit
	Keys           int64      `json:"keys"`
	Databases      []int      `json:"databases"` // those that have keys
	Clients        int        `json:"clients"`
	ClientsLimit   int        `json:"clients_limit"`
	Durability     string     `json:"durability"`
	FlushedMs      int64      `json:"flushed_ms"` // time since the last flush; only with --durability interval
	Nodes          []node     `json:"nodes"`      // none on a single server

	Revision *revisionView `json:"revision,omitempty"`
	Notes    []problem     `json:"notes,omitempty"` // configuration drift that does not currently count as a problem

	Shards []shard `json:"shards,omitempty"` // with shards, Keys, Databases and Nodes cover only this node's shard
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
	Allowed       int64        `json:"allowed"` // the total over the whole history
	Refused       int64        `json:"refused"`
}

type node struct {
	Name          string `json:"name"`
	Addr          string `json:"addr"`
	Role          string `json:"role"` // leader, voter, non-voter or joining; the local node can also be a candidate
	Alive         bool   `json:"alive"`
	BehindEntries uint64 `json:"behind_entries"`
	HeardMs       int64  `json:"heard_ms"` // minimum time since the last contact; -1 if unknown, in which case Alive is unknown too

	Wait string `json:"wait,omitempty"` // such as "waiting for its disk"; the node then responds, whatever Alive says
}

// chartValue is a number in a chart. It is encoded with at most six significant digits, and NaN as null.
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

// sampleStats adds the latest counts to the history. It holds p.mu while waiting up to half a second for other
// nodes, because the goroutines that wait for p.mu need the new sample too.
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

// detectProblems runs the health checks of `stint status`, and tracks when each problem first appeared. It also
// returns the INFO fields that it examined.
func (p *Page) detectProblems() ([]problem, health.Info) {
	now := p.now()
	info := health.Parse(p.node.Info(nil))
	redactInfo(info)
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

// currentStatus builds the response of /api/status.
func (p *Page) currentStatus() *status {
	now := p.now()
	p.sampleStats()
	traffic, all := p.node.Traffic(), p.node.Keyspace()
	problems, info := p.detectProblems()
	s := &status{
		TimeMs: now.UnixMilli(), Version: p.node.Version, UptimeS: int64(now.Sub(p.begun).Seconds()),
		Password: p.access.needsLogin(), Users: p.node.Users.Current().FromFile(), Deciding: true, Problems: problems, MemoryLimitMiB: mebibytes(all.MaxMemory), Keys: sum(all.Keys[:]),
		Clients: int(traffic.Current), ClientsLimit: int(traffic.MaxClients), Durability: "none", Nodes: []node{},
	}
	s.Databases = []int{}
	for db, keys := range all.Keys {
		if keys > 0 {
			s.Databases = append(s.Databases, db)
		}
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

// singleNodeAddr is the placeholder Raft address of a standalone node that has a Raft log.
const singleNodeAddr = "local"

func (s *status) addClusterNodes(c *store.ClusterStatus) {
	if len(c.Nodes) == 1 && c.Nodes[0].Addr == singleNodeAddr {
		return
	}
	s.Node = c.NodeID
	for i := range c.Nodes {
		n := &c.Nodes[i]
		one := node{Name: n.NodeID, Addr: n.Addr, Role: n.Role(), Alive: n.Alive, BehindEntries: n.Behind, HeardMs: n.Contact.Milliseconds()}
		one.Wait = n.WaitsFor.Describe()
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

// toSentence capitalizes text, and ends it with a period unless it is a question.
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
