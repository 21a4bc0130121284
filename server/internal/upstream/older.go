package upstream

import (
	"bufio"
	"bytes"
	"strings"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// adaptCallToOlderRelease removes UNLESSBLOCKED from a call if the connection leads to a release before 0.5. Each connection is asked,
// because a load balancer may send them to different nodes. A later node does the same for its leader.
func (s *Store) adaptCallToOlderRelease(c *conn, call *call) error {
	older := c.olderRelease.Load()
	if older == nil {
		probe := newReleaseProbe()
		if err := c.roundTrip(probe); err != nil {
			return err
		}
		err := errorFromReply(probe.reply(0))
		if errorCode(err) != "ERR" { // the node serves nothing now, so the call gets that error too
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

// newReleaseProbe returns a GRANT without arguments, which is an error on any release. Unlike INFO and COMMAND, it needs no
// right of the sidecar's user.
func newReleaseProbe() *call {
	probe := newCall()
	addCommand(probe, "GRANT")
	return probe
}

// isOlderRelease reports whether the reply to that is from a release before 0.5.
func isOlderRelease(err error) bool {
	return strings.HasPrefix(err.Error(), "ERR unknown command")
}

// removeUnlessBlocked encodes the commands again. That is slow, and needed only during an upgrade.
func (c *call) removeUnlessBlocked() {
	commands, count := bufio.NewReader(bytes.NewReader(c.commands)), c.count
	c.commands, c.count = nil, 0
	for range count {
		command, _ := resp.Read(commands) // add has written it
		args := make([][]byte, len(command.Items))
		for i := range args {
			args[i] = []byte(command.Items[i].Text)
		}
		addCommand(c, check.WithoutUnlessBlocked(args)...)
	}
}
