package render

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/input"
)

// Status is the result of `stint status`. Its JSON form is a stable interface: fields may be added, but never
// change their meaning.
type Status struct {
	Addr     string `json:"addr"`
	State    string `json:"state"` // healthy, problem or unreachable
	Problems []Note `json:"problems"`

	Version       string           `json:"version,omitempty"`
	UptimeSeconds int64            `json:"uptime_seconds"`
	AnswerSeconds float64          `json:"answer_seconds"` // time taken to connect, authenticate and get INFO
	Clients       int64            `json:"clients"`
	MaxClients    int64            `json:"max_clients"`
	Keys          int64            `json:"keys"`
	KeysByDB      map[string]int64 `json:"keys_by_db,omitempty"`
	MemoryBytes   int64            `json:"memory_bytes"`
	MaxMemory     int64            `json:"max_memory_bytes"` // 0: no limit
	ResidentBytes int64            `json:"resident_bytes"`

	Durability   string  `json:"durability,omitempty"`
	LastFlush    int64   `json:"last_flush_time"`        // unix seconds; the server's start time until the first flush
	LastFlushAge float64 `json:"last_flush_age_seconds"` // by the server's clock
	Unflushed    int64   `json:"unflushed_changes"`      // approximate
	Failing      int64   `json:"flush_failing"`          // consecutive failures

	Allowed int64 `json:"decisions_allowed"` // since the server started
	Refused int64 `json:"decisions_refused"`

	Revision *Revision `json:"revision,omitempty"` // the revision in force
	Drift    []Drift   `json:"drift,omitempty"`    // findings that are problems also appear in Problems

	RejectedLogins []RejectedLogins `json:"rejected_logins,omitempty"` // on all nodes; not set with --alive

	Rate *Rate       `json:"rate,omitempty"` // set only with --for
	Info health.Info `json:"info,omitempty"` // every field of INFO
}

// Note describes a problem, with a machine-readable name and a human-readable text.
type Note struct {
	Name string `json:"name"`
	Text string `json:"text"`
}

// Rate holds per-second rates, measured over Seconds.
type Rate struct {
	Seconds  float64 `json:"seconds"`
	Allowed  float64 `json:"allowed"`
	Refused  float64 `json:"refused"`
	Commands float64 `json:"commands"`
}

// Problem adds a problem.
func (r *Status) Problem(name, format string, args ...any) {
	r.State = "problem"
	r.Problems = append(r.Problems, Note{name, fmt.Sprintf(format, args...)})
}

// NewStatus builds a Status from a server's INFO. Problems are listed worst first.
func NewStatus(addr string, i health.Info) *Status {
	r := &Status{
		Addr: addr, State: "healthy", Problems: []Note{}, Info: i,
		Version: i["stint_version"], UptimeSeconds: i.Number("uptime_in_seconds"),
		Clients: i.Number("connected_clients"), MaxClients: i.Number("maxclients"), KeysByDB: map[string]int64{},
		MemoryBytes: i.Number("used_memory"), MaxMemory: i.Number("maxmemory"), ResidentBytes: i.Number("used_memory_rss"),
		Durability: i["durability"], LastFlush: i.Number("rdb_last_save_time"),
		Unflushed: i.Number("rdb_changes_since_last_save"), Failing: i.Number("flush_failing"),
		Allowed: i.Number("decisions_allowed"), Refused: i.Number("decisions_refused"),
	}
	for db := range engine.Databases {
		name, n := fmt.Sprint("db", db), int64(0)
		if _, err := fmt.Sscanf(i[name], "keys=%d", &n); err == nil {
			r.KeysByDB[name] = n
			r.Keys += n
		}
	}
	if r.LastFlush > 0 {
		r.LastFlushAge = max(0, i.Now().Sub(time.Unix(r.LastFlush, 0)).Seconds())
	}
	r.loadRevisionAndDrift()
	for _, p := range health.Judge(i) {
		r.Problem(p.Name, "%s", p)
	}
	return r
}

// Measure sets r.Rate from two INFO samples, using the server's clock.
func (r *Status) Measure(first, second health.Info) {
	seconds := second.Now().Sub(first.Now()).Seconds()
	if seconds <= 0 || second.Number("uptime_in_seconds") < first.Number("uptime_in_seconds") {
		return
	}
	each := func(name string) float64 { return max(0, float64(second.Number(name)-first.Number(name))) / seconds }
	r.Rate = &Rate{seconds, each("decisions_allowed"), each("decisions_refused"), each("total_commands_processed")}
}

// Text is the report for people: problems first.
func (r *Status) Text() string {
	var b strings.Builder
	i := r.Info
	row := func(what, format string, args ...any) {
		fmt.Fprintf(&b, "%-11s %s\n", what, input.Printable(fmt.Sprintf(format, args...)))
	}
	fmt.Fprintf(&b, "%s at %s: %s\n", strings.TrimSpace("stint "+input.Printable(i["stint_version"])), r.Addr, r.State)
	for _, p := range r.Problems {
		row("PROBLEM", "%s", p.Text)
	}
	if i["stint_version"] == "" {
		return b.String()
	}
	for _, l := range r.RejectedLogins {
		row("note", "%s", l.Text)
	}
	row("up", "%s, process %s", i.Span("uptime_in_seconds", time.Second), i["process_id"])
	row("clients", "%d of at most %d", i.Number("connected_clients"), i.Number("maxclients"))
	r.writeRevisionRows(row)
	if r.writeSidecarRows(row) {
		return b.String()
	}
	shards := r.shardRows()
	if shards == nil {
		row("keys", "%s", r.formatKeyCounts())
	} else {
		row("keys", "%s in this shard; stint shards list counts all", r.formatKeyCounts())
	}
	limit := "no limit"
	if maxBytes := i.Number("maxmemory"); maxBytes > 0 {
		limit = fmt.Sprintf("of at most %s, %d %%", health.MiB(maxBytes), 100*i.Number("used_memory")/maxBytes)
	}
	row("memory", "%s for keys, %s; %s resident", health.MiB(i.Number("used_memory")), limit, health.MiB(i.Number("used_memory_rss")))
	row("durability", "%s", describeDurability(i))
	for _, line := range r.clusterRows() {
		row("cluster", "%s", line)
	}
	for _, line := range shards {
		row("shard", "%s", line)
	}
	row("decisions", "%d allowed, %d denied since the start", i.Number("decisions_allowed"), i.Number("decisions_refused"))
	if r.Rate != nil {
		row("a second", "%.1f allowed, %.1f denied, %.1f commands, measured for %.1f s", r.Rate.Allowed, r.Rate.Refused, r.Rate.Commands, r.Rate.Seconds)
	}
	if until := i.Number("tls_certificate_valid_until"); until > 0 {
		row("TLS", "certificate valid until %s, %s handshakes failed", time.Unix(until, 0).UTC().Format(time.RFC3339), i["tls_handshakes_failed"])
	}
	if n := i.Number("connection_panics"); n > 0 {
		row("faults", "%d connections were closed by a panic in stint: see the log, and please report it", n)
	}
	return b.String()
}

// formatKeyCounts returns the total number of keys, followed by the count per database unless all keys are in
// database 0.
func (r *Status) formatKeyCounts() string {
	if r.Keys == r.KeysByDB["db0"] {
		return strconv.FormatInt(r.Keys, 10)
	}
	var each []string
	for db := range engine.Databases {
		if n, ok := r.KeysByDB[fmt.Sprint("db", db)]; ok {
			each = append(each, fmt.Sprintf("db%d %d", db, n))
		}
	}
	return fmt.Sprintf("%d: %s", r.Keys, strings.Join(each, ", "))
}

// describeDurability describes the durability mode, and how much data a crash would lose.
func describeDurability(i health.Info) string {
	switch i["durability"] {
	case "strict":
		return fmt.Sprintf("strict: every decision is on disk before its reply; the log has %s, the last snapshot %s", health.MiB(i.Number("raft_log_bytes")), health.MiB(i.Number("raft_snapshot_bytes")))
	case "none":
		return "none: a stop or a crash loses everything"
	}
	return fmt.Sprintf("%s, every %s; all up to %s ago is on disk, about %d changes since; %d flushes failed since the start%s",
		i["durability"], i.Span("flush_interval_ms", time.Millisecond), i.Unsaved(), i.Number("rdb_changes_since_last_save"), i.Number("flush_failures"), describeJournal(i))
}

// describeJournal describes the journal's state.
func describeJournal(i health.Info) string {
	switch {
	case i["journal_enabled"] != "1":
		return "; journal off"
	case i["journal_failing"] == "1":
		return "; journal stopped or too slow"
	}
	return "; journal on"
}

// clusterRows returns the lines about the cluster. A single server has none.
func (r *Status) clusterRows() (rows []string) {
	nodes := r.Info.Nodes()
	if r.Info["raft_state"] == "" || (len(nodes) == 1 && nodes[0]["raft"] == "local") {
		return nil
	}
	rows = append(rows, fmt.Sprintf("node %s is %s in term %s; the leader is %s; log to %s, applied to %s",
		r.Info["raft_node_id"], r.Info["raft_state"], r.Info["raft_term"], cmp.Or(r.Info["raft_leader_id"], "not known"), r.Info["raft_last_log_index"], r.Info["raft_applied_index"]))
	for _, n := range nodes {
		line := fmt.Sprintf("%s: %s, Raft %s, clients %s", n["node"], n["role"], n["raft"], cmp.Or(n["clients"], "not known"))
		if wait := store.Wait(n["waits_for"]).Describe(); wait != "" {
			line += ", " + wait
		} else if n["alive"] == "0" {
			line += ", NOT ALIVE" // no lag is shown, because a new leader does not know a dead node's lag
		} else if n["alive"] != "unknown" {
			entries := "entries"
			if n["behind"] == "1" {
				entries = "entry"
			}
			line += fmt.Sprintf(", alive, %s %s behind", n["behind"], entries)
		}
		if until := health.Info(n).Number("certificate_valid_until"); until > 0 {
			line += ", certificate valid until " + time.Unix(until, 0).UTC().Format(time.RFC3339)
		}
		rows = append(rows, line)
	}
	return rows
}
