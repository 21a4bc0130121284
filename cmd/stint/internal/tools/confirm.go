package tools

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// promptAndReconnect asks a yes-or-no question. After a yes it reconnects, because the server may have closed the
// idle connection. After any other answer it returns the error given as declined.
func (o *operation) promptAndReconnect(remote *Remote, question string, declined error) error {
	fmt.Fprint(o.stderr, question, " [y/N] ")
	line, _ := bufio.NewReader(o.process.Stdin).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return declined
	}
	q, err := remote.connect()
	if err == nil {
		_ = o.nc.Close()
		*o.respClient = *q
	}
	return err
}

// allLeases names what a reset of a concurrency limit releases, in the words of stint why.
const allLeases = "all leases, including those of jobs that are still running"

// confirmReset asks for confirmation before unblock resets a calendar quota or releases leases. The reset may be
// unintended: the operator may not know that someone else has already lifted the key's block.
func (c *unblockCommand) confirmReset(o *operation, k *operate.Key, action string) error {
	question := k.Key + " is not blocked or banned now, but it has reached the limit of its last check. " + action
	return o.promptAndReconnect(&c.Remote, question, errors.New("any ban is lifted, but the usage stays: to reset it, type yes, or give --reset"))
}
