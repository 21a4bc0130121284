package introspect

import (
	"bytes"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/checkerr"
)

// A command takes a fraction of a microsecond, so reading the clock for each would be too expensive. We
// measure what runs without a pause: a batch of neighbouring store commands in a pipeline, or one command
// about the connection. A command flagged Slow is a batch of its own. The clock is read before and after, and
// the time is divided equally among the commands.

// epoch is the zero of Ticks.
var epoch = time.Now()

// Ticks is the time since the program began, on the monotonic clock, ns.
func Ticks() int64 { return int64(time.Since(epoch)) }

// Observe records that the store decided the requests of c, at least one, between start and end (Ticks).
func (s *Server) Observe(c *command.Conn, requests []store.Request, start, end int64) {
	took := end - start
	nsPerCall, stripe := took/int64(len(requests)), s.stripes.stripeForGoroutine()
	for i := 0; i < len(requests); {
		// Neighbours with the same name are counted together, because a pipeline usually repeats one command.
		cmd, from := requests[i].Cmd, i
		for i++; i < len(requests) && requests[i].Cmd == cmd; i++ {
		}
		stripe.commandUsage(cmd).recordCalls(int64(i-from), nsPerCall)
	}
	if s.isSlow(took) {
		s.recordSlowCommands(c, requests[0].Cmd, requests[0].Args, len(requests), took)
	}
}

// Replied records the errors among the replies to a batch of c, which begin at from in its Out.
func (s *Server) Replied(c *command.Conn, b *store.Batch, from int) {
	replies := b.Out[from:]
	if !checkerr.MayHave(replies) {
		return
	}
	// Failed has seen the errors of a single node, of a sidecar, and of the Asker.
	remote := s.Cluster != nil && b.Outcome == store.Decided
	for i := 0; i < len(b.Requests) && len(replies) > 0; i++ {
		cmd, reply := b.Requests[i].Cmd, replies
		if i < len(b.Requests)-1 { // a script or EXEC is a batch of its own, and its reply need not be read
			reply = replies[:check.ReplySize(replies)]
		}
		replies = replies[len(reply):]
		if remote && reply[0] == '-' && !bytes.HasPrefix(reply, []byte("-CLUSTERDOWN ")) && !bytes.HasPrefix(reply, []byte("-INDETERMINATE ")) {
			s.Failed(cmd, reply)
		}
		if reply[0] == '-' && s.countsFailuresFromReply(cmd) {
			s.usage[cmd].Failed.Add(1)
		}
		s.Asker.Errors.Reply(s.Commands.All[cmd], reply, c.Addr)
	}
}

// ObserveConn records that a connection ran the connection command of c between start and end (Ticks), with
// this reply. It also publishes what the command has changed about the connection.
func (s *Server) ObserveConn(client *Client, c *command.ConnCtx, reply []byte, start, end int64) {
	took, cmd := end-start, c.Cmd.Index()
	client.publishSnapshot(c.Conn)
	s.usage[cmd].recordCalls(1, took)
	if len(reply) > 0 && reply[0] == '-' {
		s.Failed(cmd, reply)
		s.Asker.Errors.Reply(c.Cmd, reply, c.Conn.Addr)
	}
	if s.isSlow(took) {
		s.recordSlowCommands(c.Conn, cmd, c.Args, 1, took)
	}
}

// Failed counts a command that has replied an error. reply begins with the sign of an error.
func (s *Server) Failed(cmd int32, reply []byte) {
	s.errors.add(string(reply[1:]))
	if uint(cmd) < uint(len(s.usage)) && !s.countsFailuresFromReply(cmd) {
		s.usage[cmd].Failed.Add(1)
	}
}

// countsFailuresFromReply reports whether Replied counts the failed calls of a command instead of Failed. A store gets CHECK as
// LIMITALL, so it cannot tell which of them has failed.
func (s *Server) countsFailuresFromReply(cmd int32) bool {
	name := s.Commands.All[cmd].Name
	return name == "check" || name == "limitall"
}

// Refused counts a command that a session has refused with this error line and not run: unknown, with wrong
// arguments, or before authentication.
func (s *Server) Refused(args [][]byte, line string) {
	s.errors.add(line)
	if c := s.Commands.Called(args); c != nil {
		s.usage[c.Index()].Rejected.Add(1)
	}
}

// isSlow reports whether something that took so many ns belongs into SLOWLOG or LATENCY.
func (s *Server) isSlow(took int64) bool {
	return s.Slowlog.meetsThreshold(took) || s.Latency.meetsThreshold(took)
}

// recordSlowCommands adds n commands that ran together to SLOWLOG and LATENCY, if they took long enough. cmd and args
// are the first of them. took is in ns.
func (s *Server) recordSlowCommands(c *command.Conn, cmd int32, args [][]byte, n int, took int64) {
	if s.Slowlog.meetsThreshold(took) {
		s.Slowlog.add(slowEntry{
			unix: s.Now().Unix(), us: took / 1e3, addr: c.Addr, name: c.Name,
			args: formatSlowlogArgs(s.Commands.All[cmd], args, n),
		})
	}
	s.NoteEvent("command", time.Duration(took))
}

// NoteEvent records an event, such as a sweep, if it took as long as LATENCY asks for.
func (s *Server) NoteEvent(event string, took time.Duration) {
	if s.Latency.meetsThreshold(int64(took)) {
		s.Latency.add(event, s.Now().Unix(), took.Milliseconds())
	}
}

// Sample computes for INFO how many commands a second ran since the last call, and records the last flush as
// an event if it is new. One goroutine calls it once a second.
func (s *Server) Sample() {
	at, commands := Ticks(), s.TotalCommands()
	if took := at - s.sampled.at; s.sampled.at != 0 && took > 0 {
		s.perSecond.Store(max(0, int64(float64(commands-s.sampled.commands)*1e9/float64(took))))
	}
	s.sampled.at, s.sampled.commands = at, commands
	if s.Persist == nil {
		return
	}
	if p := s.Persist.Info(); p.Flushes != s.sampled.flushes {
		s.sampled.flushes = p.Flushes
		s.NoteEvent("flush", p.LastDuration)
	}
}
