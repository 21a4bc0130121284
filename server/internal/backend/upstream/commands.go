package upstream

import (
	"bytes"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// isServedBySidecar reports whether a sidecar accepts c. Most commands would give misleading results on the
// sidecar's empty keyspace, so commands outside the limits and connection groups need Traits.Sidecar.
func isServedBySidecar(c *command.Command) bool {
	return c.Group == "limits" || c.Group == "connection" || c.Traits.Sidecar
}

// Refusal returns the error reply if the sidecar rejects a command, or "". inMulti is true if the command would be
// queued in a transaction.
func (s *Store) Refusal(c *command.Command, args [][]byte, inMulti bool) string {
	switch {
	case !s.served[c.Index()]:
		return "ERR this is a sidecar, which serves only limiter commands: send " + displayName(c) + " to its upstream " + s.name
	case c.Store() && c.Group != "transactions" && c.Name != "enforce":
		// Reject long arguments here. If one exceeded the upstream's --max-argument, the upstream would close the
		// connection that all clients share.
		for _, arg := range truncateOversizedKeys(args) {
			if len(arg) > engine.MaxKey {
				return command.ErrInvalid("argument", arg, "at most 4096 bytes")
			}
		}
	case c.Name == "enforce":
		// ENFORCE may carry oversized keys from gateways, which are left for the upstream to reject.
		const maxArgument = 1 << 20
		for _, arg := range args {
			if len(arg) > maxArgument {
				return command.ErrInvalid("argument", arg, "at most 1 MiB")
			}
		}
	case c.Name == "hello" && isSidecarHello(args):
		return "ERR this is a sidecar of " + s.name + ", and cannot be an upstream: give --upstream the address of a server that is not a sidecar"
	case inMulti && !c.Store() && (c.Group != "transactions" || c.Name == "unwatch") && c.Name != "quit" && c.Name != "reset":
		return "ERR this is a sidecar, whose transactions run at its upstream " + s.name + ": send " + displayName(c) + " outside of MULTI"
	}
	return ""
}

// truncateOversizedKeys shortens the oversized keys of a check with FROM or UNLESSBLOCKED so that the check can be
// forwarded, because only the upstream knows whether the address is blocked. A truncated key is still too long for
// any policy, so it is never counted.
func truncateOversizedKeys(args [][]byte) [][]byte {
	isOversized := func(arg []byte) bool { return len(arg) > engine.MaxKey }
	if len(args) < 5 || !slices.ContainsFunc(args, isOversized) {
		return args
	}
	cmd := check.CommandNamed(strings.ToLower(string(args[0])))
	c := check.Parse(cmd, args)
	defer c.Free()
	args = slices.Clone(args)
	for i := range c.Limits {
		l := &c.Limits[i]
		if isOversized(l.Key) && cmd != check.CmdEnforce && (l.Address != nil || c.UnlessBlocked != nil) {
			at := slices.IndexFunc(args, func(arg []byte) bool { return isOversized(arg) && &arg[0] == &l.Key[0] })
			args[at] = l.Key[:engine.MaxKey]
		}
	}
	return args
}

func displayName(c *command.Command) string {
	return strings.ToUpper(strings.ReplaceAll(c.FullName(), "|", " "))
}

// isSidecarHello reports whether args is the HELLO that a sidecar sends in Store.dialAndLogin.
func isSidecarHello(args [][]byte) bool {
	return len(args) > 3 && string(args[2]) == "SETNAME" && string(args[3]) == ClientName
}

// encodeRequest appends a request to call, or returns an error reply. An EXEC request is expanded into MULTI, the
// queued commands and EXEC.
func (s *Store) encodeRequest(call *call, r *store.Request) (rejection string) {
	if s.table.All[r.Cmd].Name == "enforce" {
		s.encodeEnforce(call, r.Args)
		return ""
	}
	if s.table.All[r.Cmd].Name != "exec" {
		addCommand(call, truncateOversizedKeys(r.Args)...)
		return ""
	}
	queue, ok := command.QueueOf(r.Args)
	if !ok { // the ACL has changed since MULTI; Store.Refusal has ruled out the other causes
		return "EXECABORT Transaction discarded because of: NOPERM the ACL file has changed since MULTI"
	}
	addCommand(call, "MULTI")
	for _, args := range queue {
		addCommand(call, truncateOversizedKeys(args)...)
	}
	addCommand(call, "EXEC")
	return ""
}

// encodeEnforce appends an ENFORCE to call, tagged with the sidecar's revision number. A shard that lacks one of
// the revision's policies then waits for the revision.
func (s *Store) encodeEnforce(call *call, args [][]byte) {
	number := s.following.Load().number
	if number == 0 || bytes.IndexByte(args[1], '@') >= 0 {
		addCommand(call, args...)
		return
	}
	var buf [32]byte
	w := resp.Writer{B: call.commands}
	w.Array(len(args))
	w.Bulk(args[0])
	w.Bulk(command.AppendDefaultFail(buf[:0], args[1], number))
	for _, arg := range args[2:] {
		w.Bulk(arg)
	}
	call.commands = w.B
	call.count++
}
