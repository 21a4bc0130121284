package upstream

import (
	"bufio"
	"bytes"
	"strings"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// adaptCallToOlderRelease removes UNLESSBLOCKED from call if the peer runs a release before 0.5. Each connection is
// probed separately, because a load balancer may route connections to different nodes. A newer peer strips the
// option itself if its leader is older.
func (s *Store) adaptCallToOlderRelease(c *conn, call *call) error {
	older := c.olderRelease.Load()
	if older == nil {
		probe := newReleaseProbe()
		if err := c.roundTrip(probe); err != nil {
			return err
		}
		err := errorFromReply(probe.reply(0))
		if errorCode(err) != "ERR" { // the node is unavailable, so the call will get the same error
			return nil
		}
		older = new(isOlderRelease(err))
		isFirst := c.olderRelease.CompareAndSwap(nil, older)
		if isFirst && *older {
			s.o.Log.Warn("checks are decided without UNLESSBLOCKED, because blocks of addresses need stint 0.5: upgrade the upstream", "upstream", s.name)
		}
	}
	if *older {
		call.removeUnlessBlocked()
	}
	return nil
}

// newReleaseProbe returns a GRANT without arguments, which is an error on any release. Unlike INFO and COMMAND, it
// needs no ACL permission.
func newReleaseProbe() *call {
	probe := newCall()
	addCommand(probe, "GRANT")
	return probe
}

// isOlderRelease reports whether the error reply to newReleaseProbe comes from a release before 0.5.
func isOlderRelease(err error) bool {
	return strings.HasPrefix(err.Error(), "ERR unknown command")
}

// removeUnlessBlocked re-encodes the commands without UNLESSBLOCKED. This is slow, but needed only during an
// upgrade.
func (c *call) removeUnlessBlocked() {
	commands, count := bufio.NewReader(bytes.NewReader(c.commands)), c.count
	c.commands, c.count = nil, 0
	for range count {
		command, _ := resp.Read(commands) // cannot fail: the sidecar encoded these commands itself
		args := make([][]byte, len(command.Items))
		for i := range args {
			args[i] = []byte(command.Items[i].Text)
		}
		addCommand(c, check.WithoutUnlessBlocked(args)...)
	}
}
