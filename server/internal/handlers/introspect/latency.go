package introspect

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// latencyCommands defines LATENCY, which reports slow events. docs/reference/info.md explains each event.
func (s *Server) latencyCommands() []command.Command {
	return []command.Command{{
		Name: "latency", Group: "server", Since: "0.1.0",
		Syntax:  "subcommand [argument ...]",
		Summary: "Shows events that took longer than latency-monitor-threshold",
		Arity:   -2,
		Traits:  command.Traits{FamilyCategories: command.SlowInRedis, Sidecar: true},
		Sub: []command.Command{
			{
				Name:    "latest",
				Summary: "Shows what took long: when last, and the latest and the longest time in milliseconds",
				Rows:    "event time latest_ms longest_ms",
				Arity:   2, Flags: command.Admin,
				Traits: command.Traits{Audit: command.NotAudited},
				Conn: func(c *command.ConnCtx) {
					rows := []any{}
					for _, e := range s.Latency.list() {
						rows = append(rows, []any{e.name, e.latest().unix, e.latest().ms, e.worst})
					}
					c.W.Value(rows)
				},
			},
			{
				Name: "history", Syntax: "event", Summary: "Shows the latest 160 samples of an event, at most one a second",
				Rows: "time ms", Arity: 3, Flags: command.Admin, Conn: s.runLatencyHistory,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "graph", Syntax: "event", Summary: "Draws the history of an event", Arity: 3, Flags: command.Admin, Conn: s.runLatencyGraph,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "doctor", Summary: "Explains the events and what to do about them", Arity: 2, Flags: command.Admin,
				Traits: command.Traits{Audit: command.NotAudited},
				Conn:   func(c *command.ConnCtx) { c.W.Verbatim("txt", s.latencyDoctorReport()) },
			},
			{
				Name: "histogram", Syntax: "[command-name ...]",
				Summary: "Counts the calls of commands that took at most 1, 2, 4 ... microseconds",
				Arity:   -2, Flags: command.Admin, Conn: s.runLatencyHistogram,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "reset", Syntax: "[event ...]", Summary: "Forgets these events, or all", Arity: -2, Flags: command.Admin,
				Traits: command.Traits{Audit: command.Audited},
				Conn:   func(c *command.ConnCtx) { c.W.Int(int64(s.Latency.reset(c.Args[2:]))) },
			},
		},
	}}
}

func (s *Server) runLatencyHistory(c *command.ConnCtx) {
	rows := []any{}
	for _, at := range s.Latency.find(c.Args[2]).samples {
		rows = append(rows, []any{at.unix, at.ms})
	}
	c.W.Value(rows)
}

// graphWidth is the longest bar of a graph, in characters.
const graphWidth = 50

// runLatencyGraph draws one horizontal bar per sample, latest first. Rows are easier to read, and to read aloud,
// than Redis's one-character columns.
func (s *Server) runLatencyGraph(c *command.ConnCtx) {
	e := s.Latency.find(c.Args[2])
	if len(e.samples) == 0 {
		c.W.Error("ERR No samples available for event " + policy.Quote(c.Args[2]))
		return
	}
	low, high := e.samples[0].ms, e.samples[0].ms
	for _, at := range e.samples {
		low, high = min(low, at.ms), max(high, at.ms)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s - high %d ms, low %d ms (all time high %d ms)\n", e.name, high, low, e.worst)
	b.WriteString(strings.Repeat("-", 80) + "\n")
	now := s.Now().Unix()
	for _, at := range slices.Backward(e.samples) {
		bar := 1 + at.ms*(graphWidth-1)/max(high, 1)
		fmt.Fprintf(&b, "%10s ago %8d ms %s\n", time.Duration(max(now-at.unix, 0))*time.Second, at.ms, strings.Repeat("#", int(bar)))
	}
	c.W.Verbatim("txt", b.String())
}

// runLatencyHistogram omits unknown commands and those without calls, as Redis does. Naming a container command,
// such as CLIENT, includes its subcommands.
func (s *Server) runLatencyHistogram(c *command.ConnCtx) {
	names := c.Args[2:]
	if rejectTooManyNames(c, names) {
		return
	}
	wanted := map[string]bool{}
	for _, name := range names {
		if found := s.Commands.Named(name); found != nil {
			wanted[found.FullName()] = true
		}
	}
	rows := resp.Map{}
	for name, u := range s.Usage() {
		if container, _, _ := strings.Cut(name, "|"); len(names) > 0 && !wanted[name] && !wanted[container] {
			continue
		}
		if calls, buckets := u.latencyHistogram(); calls > 0 {
			rows = append(rows, name, resp.Map{"calls", calls, "histogram_usec", buckets})
		}
	}
	c.W.Value(rows)
}

// latencyHistogram returns the cumulative call counts for the bounds 1, 2, 4 … µs. As in Redis, 1 µs is taken
// as 1,024 ns. Buckets that add no calls are omitted.
func (u *Usage) latencyHistogram() (calls int64, buckets resp.Map) {
	for b, us := 0, int64(1); b < timeBuckets; us *= 2 {
		before := calls
		for ; b < timeBuckets && bucketUpperBound(b) < us<<10; b++ {
			calls += u.times[b].Load()
		}
		if calls > before {
			buckets = append(buckets, us, calls)
		}
	}
	return calls, buckets
}
