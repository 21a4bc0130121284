package introspect

import (
	"bytes"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/resp"
)

// A command takes a fraction of a microsecond, so reading the clock for each would be too expensive. The unit of
// measurement is therefore a batch of consecutive store commands in a pipeline, or a single connection command. A
// command flagged Slow is a batch of its own, or shares one with its key run. The clock is read before and after,
// and the time is divided equally among the commands.

// epoch is the time from which Ticks counts.
var epoch = time.Now()

// Ticks returns the nanoseconds since the program started, on the monotonic clock.
func Ticks() int64 { return int64(time.Since(epoch)) }

// Observe records the latency of a non-empty batch that the store ran for connection c. start and end come from
// Ticks.
func (s *Server) Observe(c *command.Conn, requests []store.Request, start, end int64) {
	took := end - start
	nsPerCall, stripe := took/int64(len(requests)), s.stripes.stripeForGoroutine()
	for i := 0; i < len(requests); {
		// Count each run of the same command in one update, because a pipeline usually repeats one command.
		cmd, from := requests[i].Cmd, i
		for i++; i < len(requests) && requests[i].Cmd == cmd; i++ {
		}
		stripe.commandUsage(cmd).recordCalls(int64(i-from), nsPerCall)
	}
	if s.isSlow(took) {
		s.recordSlowCommands(c, requests[0].Cmd, requests[0].Args, len(requests), took)
	}
}

// Replied counts the errors in b.Out[from:], which holds the replies to a batch from connection c.
func (s *Server) Replied(c *command.Conn, b *store.Batch, from int) {
	replies := b.Out[from:]
	if !dispatch.MayHaveError(replies) {
		return
	}
	// Call s.Failed only for errors from a cluster. A single node, a sidecar and the Asker have already called it
	// for their own errors.
	remote := s.Cluster != nil && b.Outcome == store.Decided
	for i := 0; i < len(b.Requests) && len(replies) > 0; i++ {
		cmd, reply := b.Requests[i].Cmd, replies
		if i < len(b.Requests)-1 { // the last reply needs no parsing; scripts and EXEC run alone, so their replies are never parsed
			reply = replies[:resp.ReplySize(replies)]
		}
		replies = replies[len(reply):]
		if remote && reply[0] == '-' && !bytes.HasPrefix(reply, []byte("-CLUSTERDOWN ")) && !bytes.HasPrefix(reply, []byte("-INDETERMINATE ")) {
			s.Failed(cmd, reply)
		}
		if reply[0] == '-' && s.countsFailuresFromReply(cmd) {
			s.usage[cmd].Failed.Add(1)
		}
		if !dispatch.IsExpectedError(s.Commands.All[cmd], b.Requests[i].Args, reply) {
			s.Asker.Errors.Reply(s.Commands.All[cmd], reply, c.Addr)
		}
	}
}

// ObserveConn records the latency of a connection command, and any error in its reply. start and end come from
// Ticks. It also publishes the command's changes to the connection's state.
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

// Failed counts a command's error reply. reply includes the leading '-'.
func (s *Server) Failed(cmd int32, reply []byte) {
	s.errors.add(string(reply[1:]))
	if uint(cmd) < uint(len(s.usage)) && !s.countsFailuresFromReply(cmd) {
		s.usage[cmd].Failed.Add(1)
	}
}

// countsFailuresFromReply reports whether a command's failures are counted in Replied rather than in Failed. The
// store receives CHECK as LIMITALL, so it cannot tell which of the two has failed.
func (s *Server) countsFailuresFromReply(cmd int32) bool {
	name := s.Commands.All[cmd].Name
	return name == "check" || name == "limitall"
}

// Refused counts a command that a session rejected without running it, such as an unknown command, one with wrong
// arguments, or one sent before authentication. line is the error reply.
func (s *Server) Refused(args [][]byte, line string) {
	s.errors.add(line)
	if c := s.Commands.Called(args); c != nil {
		s.usage[c.Index()].Rejected.Add(1)
	}
}

// isSlow reports whether a duration in ns reaches the threshold of SLOWLOG or LATENCY.
func (s *Server) isSlow(took int64) bool {
	return s.Slowlog.meetsThreshold(took) || s.Latency.meetsThreshold(took)
}

// recordSlowCommands adds n commands that ran together to SLOWLOG and LATENCY, if they took long enough. cmd and
// args describe the first command. took is in ns.
func (s *Server) recordSlowCommands(c *command.Conn, cmd int32, args [][]byte, n int, took int64) {
	if s.Slowlog.meetsThreshold(took) {
		s.Slowlog.add(slowEntry{
			unix: s.Now().Unix(), us: took / 1e3, addr: c.Addr, name: c.Name,
			args: formatSlowlogArgs(c, s.Commands.All[cmd], args, n),
		})
	}
	s.NoteEvent("command", time.Duration(took))
}

// NoteEvent records an event, such as an expiry sweep, for LATENCY if its duration reaches
// latency-monitor-threshold.
func (s *Server) NoteEvent(event string, took time.Duration) {
	if s.Latency.meetsThreshold(int64(took)) {
		s.Latency.add(event, s.Now().Unix(), took.Milliseconds())
	}
}

// Sample updates INFO's commands-per-second rate, and records the latest flush as a latency event if that flush is
// new. A single goroutine calls Sample once a second.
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
